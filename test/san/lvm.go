package san

import (
	"slices"
	"strings"
	"time"
)

// Times measured on real hosts under emulation.
const (
	delayRead     = 1100 * time.Millisecond
	delayTake     = 2400 * time.Millisecond
	delayDrop     = 1500 * time.Millisecond
	delayRefused  = 1 * time.Second
	delaySHRetry  = 5 * time.Second // lvmlockd's retries of SH, in addition to delayRefused
	delayInUse    = 5900 * time.Millisecond
	delayMore     = 800 * time.Millisecond // for each further volume of a command
	delayMetadata = 2500 * time.Millisecond
	delayStart    = 8500 * time.Millisecond
	delayAsk      = 600 * time.Millisecond // lvmlockctl, sanlock
)

// vgAccess is the VG lock that a command needs.
type vgAccess int

const (
	vgRead   vgAccess = iota // SH, but the command continues without it
	vgShared                 // SH, required: activation
	vgWrite                  // EX
)

// greet prints the warning of every LVM command while lvmlockd is not running.
func (c *call) greet() error {
	return c.view(func(_ *state, hs *hostState) error {
		if hs.LockdDown {
			c.warn("WARNING: lvmlockd process is not running.")
		}
		return nil
	})
}

// vgLock takes the VG lock and reads the VG. It returns false if the command must fail. With unlocked, the command
// continues, but cannot release LV locks, because the lockspace or lvmlockd is missing.
func (c *call) vgLock(hs *hostState, vg *vgState, access vgAccess) (ok, unlocked bool) {
	if c.ctx.Err() != nil && hs.Spaces[vg.Name] != nil && hs.Spaces[vg.Name].Holder.Mode != "" { // see awaitVGLock
		return false, false
	}
	ok, unlocked = c.lockdVG(hs, vg, access)
	if !ok {
		return false, unlocked
	}
	c.warnOfMissingPV(hs, vg)
	return access != vgWrite || !c.refusesMissingPV(hs, vg), unlocked
}

func (c *call) lockdVG(hs *hostState, vg *vgState, access vgAccess) (ok, unlocked bool) {
	if !vg.shared() {
		return true, false
	}
	sp := hs.Spaces[vg.Name]
	switch {
	case hs.LockdDown || sp == nil || sp.Inactive:
	case sp.Lost && access == vgWrite:
		c.fail("VG %s lock failed: storage errors for sanlock leases", vg.Name)
		return false, true
	case sp.Lost:
		c.warn("VG %s lock skipped: storage errors for sanlock leases", vg.Name)
	case hs.SanlockDown && access == vgWrite:
		c.warn("VG %s lock failed: error -221", vg.Name)
		return false, true
	case hs.SanlockDown:
		c.warn("VG %s lock skipped: error -221", vg.Name)
	case c.vgLockedElsewhere(hs, vg, access):
		return c.contended(vg, access), false
	default:
		return true, false
	}
	if access != vgRead {
		c.warn("Cannot access VG %s due to failed lock.", vg.Name)
		return false, true
	}
	c.warn("Reading VG %s without a lock.", vg.Name)
	return true, true
}

// target is a VG on a command line, with the LVs named in it. An empty list means all.
type target struct {
	vg  string
	lvs []string
}

// targets groups names such as vg/lv, /dev/vg/lv and vg by VG, in order of first appearance.
func targets(args []string) []target {
	var out []target
	for _, a := range args {
		a = strings.TrimPrefix(a, "/dev/")
		vg, lv, _ := strings.Cut(strings.Trim(a, "/"), "/")
		i := slices.IndexFunc(out, func(t target) bool { return t.vg == vg })
		if i < 0 {
			i = len(out)
			out = append(out, target{vg: vg})
			if lv == "" {
				continue
			}
		} else if len(out[i].lvs) == 0 || lv == "" {
			out[i].lvs = nil // the whole VG is named
			continue
		}
		out[i].lvs = append(out[i].lvs, lv)
	}
	return out
}

func (c *call) noVG(name string) int {
	c.fail("Volume group %q not found", name)
	c.fail("Cannot process volume group %s", name)
	return exitFailed
}

func (c *call) noLV(vg, lv string) int {
	c.fail("Failed to find logical volume \"%s/%s\"", vg, lv)
	return exitFailed
}

// eachLV calls fn for each LV in args, in metadata order as LVM does, and returns the highest exit code. Each call is a
// separate transaction.
func (c *call) eachLV(args []string, access vgAccess, fn func(*lvCall) int) int {
	if err := c.greet(); err != nil {
		return c.broken(err)
	}
	code, n := exitOK, 0
	for _, t := range targets(args) {
		names, unlocked, worst := c.resolve(t, access)
		code = max(code, worst)
		for i, name := range names {
			if n++; n > 1 {
				c.wait(delayMore)
			}
			l := &lvCall{call: c, vgName: t.vg, lvName: name, unlocked: unlocked, writes: access == vgWrite, hasNext: i+1 < len(names)}
			code = max(code, fn(l))
		}
		for _, name := range t.lvs {
			if worst == exitOK && !slices.Contains(names, name) {
				code = max(code, c.noLV(t.vg, name))
			}
		}
	}
	return code
}

// resolve locks a VG and lists the LVs to work on.
func (c *call) resolve(t target, access vgAccess) (names []string, unlocked bool, code int) {
	c.awaitVGLock(t.vg, access)
	err := c.view(func(st *state, hs *hostState) error {
		vg := st.seenVG(hs, t.vg)
		if vg == nil {
			code = c.noVG(t.vg)
			return nil
		}
		ok, without := c.vgLock(hs, vg, access)
		if unlocked = without; !ok {
			code = exitFailed
			return nil
		}
		for _, lv := range vg.LVs {
			if slices.Contains(t.lvs, lv.Name) || len(t.lvs) == 0 && lv.Attr == "" {
				names = append(names, lv.Name)
			}
		}
		return nil
	})
	if err != nil {
		code = c.broken(err)
	}
	return names, unlocked, code
}

// lvCall is the work on one LV.
type lvCall struct {
	*call
	vgName, lvName string
	unlocked       bool
	writes         bool // the command changes the metadata
	hasNext        bool // it continues with another LV of the VG
}

func (l *lvCall) full() string { return l.vgName + "/" + l.lvName }

// update runs fn on the LV, which may have been removed meanwhile.
func (l *lvCall) update(fn func(*state, *hostState, *vgState, *lvState) int) int {
	code := exitOK
	err := l.call.update(func(st *state, hs *hostState) error {
		vg := st.VGs[l.vgName]
		if vg != nil && l.writes {
			vg.Writer = word(l.hasNext, hs.Name)
		}
		if vg == nil || vg.find(l.lvName) == nil {
			code = l.noLV(l.vgName, l.lvName)
			return nil
		}
		if d := vg.Deltas[hs.ID]; d != nil && !l.unlocked && vg.VGL.Timestamp == 0 {
			vg.VGL.touch(hs, d.Gen) // LVM takes it only once per command
		}
		code = fn(st, hs, vg, vg.find(l.lvName))
		return nil
	})
	if err != nil {
		return l.broken(err)
	}
	return code
}
