package san

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const lvchangeOptions = "activate/a= addtag= deltag= permission/p= readahead/r= refresh setautoactivation= force/f " +
	"partial/P ignoreactivationskip/K setactivationskip/k= monitor= poll= sysinit select/S="

// activation is the argument of -a. In a shared VG, every activating form except -asy means EX.
type activation struct {
	on         bool
	mode       string
	ignoreSkip bool
	selected   selection
}

func parseActivation(s string) (activation, bool) {
	switch s {
	case "n", "en", "ln", "sn":
		return activation{}, true
	case "y", "ey", "e", "ly", "l", "ay", "a":
		return activation{on: true, mode: "ex"}, true
	case "sy", "s":
		return activation{on: true, mode: "sh"}, true
	}
	return activation{}, false
}

// lvchange is lvchange(8): activation, tags, permission, autoactivation, refresh.
func (c *call) lvchange() int {
	o, ok := c.parse(lvchangeOptions)
	if !ok {
		return exitUsage
	}
	selected, ok := c.selection(o)
	if !ok {
		return exitUsage
	}
	if len(o.rest) == 0 {
		return c.noCommand()
	}
	switch {
	case o.has("activate"):
		a, ok := parseActivation(o.last("activate"))
		if !ok {
			c.warn("Invalid argument for --activate: %s", o.last("activate"))
			c.warn("Error during parsing of command line.")
			return exitUsage
		}
		a.ignoreSkip = o.has("ignoreactivationskip")
		a.selected = selected
		access := vgRead
		if a.on {
			access = vgShared
		}
		return c.eachLV(o.rest, access, func(l *lvCall) int { return l.change(a, o.has("yes")) })
	case o.has("refresh"):
		return c.eachLV(o.rest, vgRead, func(l *lvCall) int { l.wait(delayRead); return l.refresh() })
	case o.has("addtag"), o.has("deltag"), o.has("permission"), o.has("readahead"), o.has("setautoactivation"), o.has("setactivationskip"):
		return c.eachLV(o.rest, vgWrite, func(l *lvCall) int { l.wait(delayMetadata); return l.properties(o, selected) })
	}
	return c.noCommand()
}

// change activates or deactivates one LV. It retries the lock for as long as lvmlockd does.
func (l *lvCall) change(a activation, yes bool) int {
	if f := l.fault(FaultExit, l.full()); f != nil {
		l.err.WriteString(f.Stderr)
		return f.exitCode()
	}
	if code, asked := l.askSnapshot(yes); asked {
		return code
	}
	if !a.on {
		return l.off()
	}
	tries := 1
	if a.mode == "sh" && l.san.DelayScale > 0 {
		tries = 5
	}
	l.wait(delayRefused)
	for n := 1; ; n++ {
		res, code := l.on(a, n == tries)
		if res != lockHeld || n == tries || l.ctx.Err() != nil {
			return code
		}
		l.wait(delaySHRetry / 4)
	}
}

// on takes the lock and creates the device. Only the last attempt prints a refusal.
func (l *lvCall) on(a activation, last bool) (lockResult, int) {
	var res lockResult
	fresh := false
	code := l.update(func(st *state, hs *hostState, vg *vgState, lv *lvState) int {
		if !a.selected.matches(hs, vg) {
			return exitOK
		}
		if lv.Attr != "" {
			l.warn("Operation not permitted on hidden LV %s.", l.full())
			return exitFailed
		}
		if lv.ActivationSkip && !a.ignoreSkip {
			return exitOK
		}
		if lv.isSnapshot() {
			lv = vg.find(lv.Origin)
		}
		if res = l.lockLV(st, hs, vg, lv, a.mode); res != lockGiven {
			if last || res != lockHeld {
				l.refuse(st, vg, lv, res)
				l.warn("Failed to lock logical volume %s.", vg.Name+"/"+lv.Name)
			}
			return exitFailed
		}
		if lv.OnSecondLUN && hs.missingPVs(vg) > 0 {
			l.warn("Refusing activation of partial LV %s.  Use '--activationmode partial' to override.", l.full())
			return exitFailed // the lock stays
		}
		if l.fault(FaultActivate, l.full()) != nil {
			l.err.WriteString("  device-mapper: create ioctl on " + dmName(vg.Name, lv.Name) + " " + dmUUID(vg, lv) +
				" failed: Device or resource busy\n")
			return exitFailed
		}
		if list := hs.Conf["volume_list"]; list != "" && !strings.Contains(list, `"`+vg.Name+`"`) {
			return exitOK // silently, and the lock stays; only VG names are simulated
		}
		fresh = !hs.active(vg, lv)
		if err := l.san.activate(hs, vg, lv); err != nil {
			return l.broken(err)
		}
		return exitOK
	})
	if fresh {
		l.wait(delayTake - delayRefused)
	}
	return res, code
}

// off removes the device and drops the lock; a failing unlock does not fail the command.
func (l *lvCall) off() int {
	l.wait(delayDrop / 2)
	code := l.update(func(st *state, hs *hostState, vg *vgState, lv *lvState) int {
		if lv.isSnapshot() {
			lv = vg.find(lv.Origin)
		}
		inUse, err := l.san.deactivate(hs, vg, lv)
		switch {
		case err != nil:
			return l.broken(err)
		case inUse != "":
			l.warn("Logical volume %s/%s in use.", vg.Name, inUse)
			return exitFailed
		case !vg.leased():
		case l.unlocked:
			l.unlockFailed(st, hs, vg, lv)
		case l.fault(FaultUnlock, l.full()) != nil:
			l.warn("Failed to unlock logical volume %s/%s.", vg.Name, lv.Name)
		default:
			l.unlockLV(st, hs, vg, lv)
		}
		return exitOK
	})
	if code == exitOK {
		l.wait(delayDrop / 2)
	} else {
		l.wait(delayInUse)
	}
	return code
}

// unlockFailed ends a -an without lvmlockd or a lockspace, which leaves the lease held. Since 2.03.25, LVM prints no
// message.
func (l *lvCall) unlockFailed(st *state, hs *hostState, vg *vgState, lv *lvState) {
	sp := hs.Spaces[vg.Name]
	switch {
	case sp != nil && sp.Lost:
		return // lvmlockd holds no locks
	case st.LVM >= 25 && !hs.SanlockDown:
		return
	case hs.SanlockDown:
		l.warn("LV %s/%s lock failed: error -221", vg.Name, lv.Name)
	case !hs.LockdDown:
		l.warn("LV %s/%s lock failed: lockspace is inactive", vg.Name, lv.Name)
	}
	l.warn("Failed to unlock logical volume %s/%s.", vg.Name, lv.Name)
}

// askSnapshot prints LVM's prompt about a snapshot, which receives no answer.
func (l *lvCall) askSnapshot(yes bool) (code int, asked bool) {
	err := l.view(func(st *state, _ *hostState) error {
		vg := st.VGs[l.vgName]
		if vg == nil || vg.find(l.lvName) == nil || yes || !vg.find(l.lvName).isSnapshot() {
			return nil
		}
		lv := vg.find(l.lvName)
		asked = true
		others := ""
		if n := len(vg.snapshots(vg.find(lv.Origin))) - 1; n > 0 {
			others = fmt.Sprintf(" and %d other snapshot(s)", n)
		}
		fmt.Fprintf(&l.err, "Change of snapshot %s will also change its origin %s/%s%s. Proceed? [y/n]: [n]\n",
			l.full(), vg.Name, lv.Origin, others)
		l.warn("Logical volume %s not changed.", l.full())
		return nil
	})
	if err != nil {
		return l.broken(err), true
	}
	return exitFailed, asked
}

// refresh reloads the device from the metadata.
func (l *lvCall) refresh() int {
	return l.update(func(_ *state, hs *hostState, vg *vgState, lv *lvState) int {
		if lv.OnSecondLUN && hs.missingPVs(vg) > 0 {
			l.warn("Refusing refresh of partial LV %s. Use '--activationmode partial' to override.", l.full())
			return exitFailed
		}
		if d := hs.Devs[dmName(vg.Name, lv.Name)]; d != nil {
			d.ReadOnly, d.Error = lv.ReadOnly, false
			if err := errors.Join(l.san.relink(hs, d, dataLink(vg, lv)), l.san.showReadOnly(hs, d), l.showSize(hs, vg, lv)); err != nil {
				return l.broken(err)
			}
		}
		return exitOK
	})
}

// properties changes metadata; no LV lock is needed for it.
func (l *lvCall) properties(o options, selected selection) int {
	return l.update(func(_ *state, hs *hostState, vg *vgState, lv *lvState) int {
		if !selected.matches(hs, vg) {
			return exitOK
		}
		if o.has("permission") {
			ro := o.last("permission") == "r"
			if lv.ReadOnly == ro {
				if ro {
					l.warn("Logical volume \"%s\" is already read only.", l.full())
				} else {
					l.warn("Logical volume %s is already writable.", l.full())
				}
				return exitFailed
			}
			lv.ReadOnly = ro
			if d := hs.Devs[dmName(vg.Name, lv.Name)]; d != nil {
				d.ReadOnly = ro
				if err := l.san.showReadOnly(hs, d); err != nil {
					return l.broken(err)
				}
			}
		}
		if o.has("setautoactivation") {
			lv.NoAutoactivation = o.last("setautoactivation") == "n"
		}
		if o.has("readahead") {
			sectors, _ := strconv.Atoi(o.last("readahead")) // 0 for "none"
			lv.ReadAhead = strconv.Itoa(sectors * 512)
		}
		if o.has("setactivationskip") {
			lv.ActivationSkip = o.last("setactivationskip") == "y"
		}
		vg.commit()
		vg.noteMissingPV(hs)
		lv.Tags = sortedTags(append(lv.Tags, o.values["addtag"]...))
		lv.Tags = slices.DeleteFunc(lv.Tags, func(t string) bool { return slices.Contains(o.values["deltag"], t) })
		l.say("Logical volume %s changed.", l.full())
		return exitOK
	})
}
