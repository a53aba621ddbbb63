package check

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// lvmAdopts is the first version with `--lockopt adopt`.
var lvmAdopts = []int{2, 3, 25}

const lostStorageGuide = "'Lost storage' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md"

// gatherLockspaces asks lvmlockd and sanlock. If they disagree, a lockspace may have changed in between, so it asks again.
func (s *Sources) gatherLockspaces(ctx context.Context, f *Facts) {
	ask := func(ctx context.Context) {
		spaces, down, err := s.Leases.Lockspaces(ctx)
		f.Lockspaces = got(spaces, err)
		f.LockdDown = down
		f.Sanlock = got(s.Leases.Daemon(ctx))
	}
	ask(ctx)
	if slices.ContainsFunc(f.Lockspaces.Value, f.isAbandoned) {
		ask(view.New(ctx))
	}
}

// isAbandoned reports whether sanlock has left a lockspace that lvmlockd still lists. After a loss of the storage, sanlock tells
// lvmlockd only if that holds a lock there.
func (f *Facts) isAbandoned(l lease.Lockspace) bool {
	_, isJoined := f.Sanlock.Value.Spaces[l.VG]
	return l.Type == model.LockSanlock && !l.Changing && f.Sanlock.Value.Running && !isJoined
}

func rejoinRemedy(vg string) string {
	return "when its storage is back, run " + api.Advise("vgchange --lockstop %s; vgchange --lockstart %s", vg, vg).String() + " on each host"
}

func checkAbandoned(f *Facts) Result {
	if f.Lockspaces.Err != nil || f.LockdDown || !f.Sanlock.Value.Running {
		return skip("the lockspaces cannot be listed")
	}
	var found findings
	for _, l := range f.Lockspaces.Value {
		if !f.isAbandoned(l) {
			continue
		}
		otherwise := "run " + api.Advise("lvmlockctl --drop %s", l.VG).String()
		if l.GlobalLock { // after a drop, lvmlockd would ask for it there until it is restarted
			otherwise = "move the global lock as in " + lostStorageGuide
		}
		found.fail(rejoinRemedy(l.VG)+"; if it is gone for good, "+otherwise,
			"the storage of %s has failed, and sanlock has left its lockspace", l.VG)
	}
	return found.result("")
}

func checkLockspaces(f *Facts) Result {
	var found findings
	for _, c := range f.managed() {
		if c.Started {
			continue
		}
		vg := c.VG.Name
		target := model.Volume{VG: vg, ID: model.VolumeID{VG: c.VG.UUID}}
		if slices.Contains(f.Local.Value.Forgotten, vg) {
			found.fail(f.adoptionRemedy(), "the lockspace of %s belongs to a terminated lvmlockd; guests cannot start or migrate", vg)
			if f.mayLock(c) && f.canAdopt() {
				found.repair(Repair{vg, activation.Repair{Cmd: lvm.AdoptLockspaceCmd(vg), Target: target}})
			}
			continue
		}
		found.fail("run "+
			api.Advise("vgchange --lockstart %s", vg).String(), "the lockspace of %s is not started; its guests cannot start on this host", vg)
		if f.mayLock(c) {
			found.repair(Repair{vg, activation.Repair{Cmd: lvm.LockStartCmd(vg), Target: target}})
		}
	}
	return found.result("")
}

// mayLock reports whether the lock managers of a VG are running, and no command is stuck on it.
func (f *Facts) mayLock(c status.Condition) bool {
	hasManager := f.Sanlock.Value.Running || c.VG.LockType == model.LockDLM
	return f.Local.Err == nil && f.Local.Value.LockdRunning && hasManager && !c.Stuck
}

func (f *Facts) canAdopt() bool {
	return slices.Compare(parseVersion(f.LVMVersion.Value), lvmAdopts) >= 0
}

// adoptionRemedy is the remedy for the lockspaces and locks of a terminated lvmlockd.
func (f *Facts) adoptionRemedy() string {
	if !f.canAdopt() {
		return "shut down the guests of this host, and reboot it"
	}
	if !f.Local.Value.LockdRunning {
		return "run 'systemctl start lvmlockd', and then 'virtlvm check --fix', which adopts the locks while the guests keep running"
	}
	return "run 'virtlvm check --fix', which adopts the locks while the guests keep running"
}

// checkOrphans reports the leases of a terminated lvmlockd. They remain in force, and LVM can release them only after their adoption.
func checkOrphans(f *Facts) Result {
	if f.Local.Err != nil {
		return skip("the locks cannot be read")
	}
	if f.Local.Value.SanlockDown {
		return skip("sanlock is not running")
	}
	var found findings
	for _, o := range f.Local.Value.Orphans {
		c, v, isListed := f.volumeOf(o)
		if !isListed {
			found.fail(f.adoptionRemedy(), "%s, volume %s (%s) is locked by a terminated lvmlockd", o.VG, o.LV, o.Mode)
			continue
		}
		found.fail(f.adoptionRemedy(), "%s (%s) is locked by a terminated lvmlockd", v.Name(), o.Mode)
		if f.mayLock(c) && f.canAdopt() {
			found.repair(Repair{o.LV, activation.Repair{Cmd: lvm.AdoptLockCmd(o.Mode, v.Name()), Target: v}})
		}
	}
	return found.result("")
}

func (f *Facts) volumeOf(o lease.Orphan) (_ status.Condition, _ model.Volume, isListed bool) {
	for _, c := range f.managed() {
		for _, v := range c.Volumes {
			if c.VG.Name == o.VG && v.ID.LV == o.LV {
				return c, v.Volume, true
			}
		}
	}
	return status.Condition{}, model.Volume{}, false
}

func checkGlobalLock(f *Facts) Result {
	if f.VGs.Err != nil || f.Lockspaces.Err != nil || f.LockdDown {
		return skip("the lockspaces cannot be listed")
	}
	started := map[string]bool{}
	var with, lost []string
	for _, l := range f.Lockspaces.Value {
		started[l.VG] = true
		if !l.GlobalLock {
			continue
		}
		with = append(with, l.VG)
		if f.isAbandoned(l) || l.Killed {
			lost = append(lost, l.VG)
		}
	}
	var sanlock, stopped []string
	for _, c := range f.VGs.Value {
		if c.VG.LockType != model.LockSanlock {
			continue
		}
		sanlock = append(sanlock, c.VG.Name)
		if !started[c.VG.Name] {
			stopped = append(stopped, c.VG.Name)
		}
	}

	const effect = "volume groups cannot be created, extended or removed"
	var found findings
	switch {
	case len(lost) > 0:
		found.fail(rejoinRemedy(lost[0])+"; if it is gone for good, move the global lock as in "+lostStorageGuide,
			"the global lock is in %s, whose storage has failed; %s", lost[0], effect)
	case len(sanlock) == 0:
		return skip("no volume group uses sanlock")
	case len(with) > 1:
		found.fail("on one host, run 'lvmlockctl --gl-disable VG' for all but one of them", "%s each have a global lock; hosts may "+
			"use different ones", strings.Join(with, " and "))
	case len(with) == 0 && len(stopped) > 0:
		return skip("it may be in a lockspace that is not started: %s", join(stopped, ", "))
	case len(with) == 0:
		found.fail("on one host, run "+api.Advise("lvmlockctl --gl-enable %s", sanlock[0]).String()+
			"; drain and reboot each host on which this check still fails",
			"not found in %s; %s", join(sanlock, ", "), effect)
	case lvm.LacksGlobalLock(f.PVs.Err):
		found.fail("see 'journalctl -u lvmlockd'; if it names a volume group that is gone, drain and reboot this host",
			"it is in %s, but this host cannot acquire it; %s", with[0], effect)
	}
	return found.result("in %s", strings.Join(with, ""))
}
