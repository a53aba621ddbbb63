package check

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/san/lvm"
)

// eachVolume calls fn for each volume of the readable managed VGs. If there are no such VGs, it returns
// a SKIP result and false.
func (f *Facts) eachVolume(fn func(status.VolumeCondition)) (none Result, ok bool) {
	return f.eachVolumeOf(func(status.Condition) bool { return true }, fn)
}

// eachVolumeOf is eachVolume for some of the VGs.
func (f *Facts) eachVolumeOf(which func(status.Condition) bool, fn func(status.VolumeCondition)) (none Result, ok bool) {
	if none, ok = f.needVGs(); !ok {
		return none, false
	}
	if f.Local.Err != nil {
		return skip("the locks cannot be read"), false
	}
	judged := false
	for _, c := range f.managed() {
		if c.Err != nil {
			continue
		}
		if judged = true; !which(c) {
			continue
		}
		for _, v := range c.Volumes {
			fn(v)
		}
	}
	if !judged {
		return skip("no volume group can be read"), false
	}
	return Result{}, true
}

func checkDMWithoutLock(f *Facts) Result {
	var found findings
	unlocked := func(v status.VolumeCondition) bool { return v.Actual.Active && v.Actual.Lock == model.ModeOff }
	none, ok := f.eachVolumeOf(locked, func(v status.VolumeCondition) {
		if unlocked(v) {
			found.fail("stop using the volume and run "+api.Advise("lvchange -an %s", v.Name()).String()+", or acquire the lock with "+
				api.Advise("lvchange -aey %s", v.Name()).String()+" (fails if another host holds it)",
				"%s is active without a lock; another host could write to it", v.Name())
		}
	})
	if !ok {
		return none
	}
	if f.Alone && slices.ContainsFunc(f.managed(), claimed) {
		if found.state == "" {
			return skip("virtlvmd is not running")
		}
		return found.result("")
	}
	// While a volume is active here, other hosts can activate it only manually.
	_, _ = f.eachVolumeOf(claimed, func(v status.VolumeCondition) {
		if unlocked(v) {
			found.warn("run "+api.Advise("lvchange -an %s", v.Name()).String()+" if it is unused, or "+
				api.Advise("virtlvm volume activate %s", v.Name()).String()+" (fails if another host claims it)",
				"%s is active without a claim; it blocks guests on other hosts and is not protected from manual activation", v.Name())
		}
	})
	return found.result("")
}

func locked(c status.Condition) bool  { return !c.Claimed }
func claimed(c status.Condition) bool { return c.Claimed }

// checkLockWithoutDM: ignores claims without a device, which virtlvmd repairs; see checkPending.
func checkLockWithoutDM(f *Facts) Result {
	var found findings
	none, ok := f.eachVolumeOf(locked, func(v status.VolumeCondition) {
		if v.Actual.Active || v.Actual.Lock == model.ModeOff || v.Actual.Orphan {
			return
		}
		found.warn("run "+api.Advise("lvchange -an %s", v.Name()).String()+
			" to release the lock", "the lock (%s) on inactive volume %s blocks other hosts", v.Actual.Lock, v.Name())
	})
	if !ok {
		return none
	}
	return found.result("")
}

// checkUnowned reports active volumes without a hold. virtlvm does not own them and offers no repair.
func checkUnowned(f *Facts) Result {
	var found findings
	none, ok := f.eachVolume(func(v status.VolumeCondition) {
		if v.Actual.Active && !v.Held {
			found.warn("run "+api.Advise("lvchange -an %s", v.Name()).String()+
				" if it is unused", "%s is active (%s), but no guest or operator holds it", v.Name(), v.Actual)
		}
	})
	if !ok {
		return none
	}
	return found.result("")
}

func checkPending(f *Facts) Result {
	var found findings
	for _, u := range f.Status.Pending {
		found.warn("see 'virtlvm status'", "%s should be %s but is %s: %s", u.Volume, u.Wanted, u.Actual, u.Reason)
	}
	return found.result("")
}

// leftover is a stale device, whose volume is no longer in the VG metadata.
type leftover struct {
	lvm.Device
	id model.VolumeID
	vg string
}

// leftovers lists the stale devices of the managed VGs that were read under a lock.
func (f *Facts) leftovers() []leftover {
	var all []leftover
	for _, c := range f.managed() {
		if c.Err != nil || c.Unlocked || slices.Contains(f.Unlocked, c.VG.Name) {
			continue
		}
		prefix := model.VolumeID{VG: c.VG.UUID}.DMUUID()
		for _, uuid := range slices.Sorted(maps.Keys(f.Devices.Value)) {
			rest, ours := strings.CutPrefix(uuid, prefix)
			const length = 32 // of a uuid without dashes; a layer such as "-tpool" may follow
			if !ours || len(rest) < length {
				continue
			}
			id := model.VolumeID{VG: c.VG.UUID, LV: model.DashedUUID(rest[:length])}
			if !f.Known.Value[id] {
				all = append(all, leftover{f.Devices.Value[uuid], id, c.VG.Name})
			}
		}
	}
	return all
}

func checkLeftovers(f *Facts) Result {
	switch {
	case f.Known.Err != nil || f.Devices.Err != nil || f.Open.Err != nil:
		return skip("volumes or devices cannot be read")
	case len(f.Known.Value) == 0:
		return skip("no volume group can be read")
	}
	unlocked := true
	for _, c := range f.managed() {
		unlocked = unlocked && (c.Err != nil || c.Unlocked || slices.Contains(f.Unlocked, c.VG.Name))
	}
	if unlocked {
		return skip("no volume group can be read under its lock")
	}
	var found findings
	for _, l := range f.leftovers() {
		cmd := lvm.RemoveDeviceCmd(l.UUID)
		text := "run " + api.Advise("%s", api.Argv(cmd.Argv())).String()
		switch {
		case f.Open.Value[l.UUID] > 0:
			found.fail("stop the processes listed by "+
				api.Advise("lsof /dev/mapper/%s", l.Name).String(), "device %s is open, but its volume was removed; "+
				"writes can corrupt another volume", l.Name)
		case f.Ours[l.id]:
			found.warn(text, "device %s is stale; its volume was removed", l.Name)
			_, lv, _ := lvm.SplitMapperName(l.Name)
			found.repair(Repair{l.Name, activation.Repair{Cmd: cmd, Target: model.Volume{ID: l.id, VG: l.vg, LV: lv}}})
		default:
			found.warn(text+" after identifying what created the device", "device %s is stale; its volume was removed and was not activated by virtlvm", l.Name)
		}
	}
	return found.result("")
}

func checkStuck(f *Facts) Result {
	var found findings
	for _, vg := range f.Status.VGs {
		if vg.Stuck != "" {
			found.fail("", "%s: %s", vg.Name, vg.Stuck)
		}
	}
	return found.result("")
}
