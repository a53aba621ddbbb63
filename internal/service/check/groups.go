package check

import (
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/san/lvm"
)

func (f *Facts) managed() []status.Condition {
	var all []status.Condition
	for _, c := range f.VGs.Value {
		if c.Managed {
			all = append(all, c)
		}
	}
	return all
}

// needVGs returns a SKIP result and false if there are no managed VGs to check.
func (f *Facts) needVGs() (Result, bool) {
	switch {
	case f.VGs.Err != nil:
		return skip("the volume groups cannot be listed"), false
	case len(f.managed()) == 0:
		return skip("no managed volume groups"), false
	}
	return Result{}, true
}

// claimsOnly: reports whether all managed VGs use claims, so that lvmlockd and sanlock are not needed.
func (f *Facts) claimsOnly() bool {
	all := f.managed()
	return len(all) > 0 && !slices.ContainsFunc(all, func(c status.Condition) bool { return !c.Claimed })
}

// uses reports whether a managed VG has a lock type.
func (f *Facts) uses(lockType string) bool {
	return slices.ContainsFunc(f.managed(), func(c status.Condition) bool { return c.VG.LockType == lockType })
}

// dlmOnly reports whether lvmlockd is needed, but sanlock is not.
func (f *Facts) dlmOnly() bool { return f.uses(model.LockDLM) && !f.uses(model.LockSanlock) }

// withSanlock skips a check on a host that uses only dlm.
func withSanlock(judge func(*Facts) Result) func(*Facts) Result {
	return func(f *Facts) Result {
		if f.dlmOnly() {
			return skip("no volume group uses sanlock")
		}
		return judge(f)
	}
}

// lockless downgrades a failed lvmlockd prerequisite to SKIP if no VG uses lvmlockd.
func (f *Facts) lockless(r Result) Result {
	if r.State == api.CheckFail && f.claimsOnly() {
		return skip("no volume group uses lvmlockd (%s)", r.Detail)
	}
	return r
}

func checkManaged(f *Facts) Result {
	if f.VGs.Err != nil {
		return Result{State: "FAIL", Detail: api.OneLine(f.VGs.Err.Error()), Fix: "see 'vgs'"}
	}
	var found findings
	var names []string
	seen := map[string]bool{}
	for _, c := range f.VGs.Value {
		seen[c.VG.Name] = true
		switch {
		case c.Stuck:
			found.fail("check the storage, sanlock and lvmlockd", "an LVM command is stuck on %s", c.VG.Name)
		case c.Managed && c.Err != nil:
			found.fail("see "+api.Advise("lvs %s", c.VG.Name).String(), "%s", c.Err)
		case c.Managed:
			names = append(names, c.VG.Name)
		case !slices.Contains([]string{"", "none", model.LockSanlock, model.LockDLM}, c.VG.LockType):
			found.warn("to start its guests unprotected, add it to scope.exclude in virtlvm.toml", "%s uses %s, which is not "+
				"supported; its guests cannot start", c.VG.Name, c.VG.LockType)
		}
	}
	for _, name := range f.Scope {
		if !seen[name] {
			found.warn(alarm.UnknownVG.Remedy, "volume group %s is named in virtlvm.toml but was not found on this host", name)
		}
	}
	if len(names) == 0 && found.state == "" {
		found.warn("run 'virtlvm setup' to create or join a shared volume group", "none found; no guest on this host is "+
			"protected")
	}
	return found.result("%s", join(names, ", "))
}

func checkUnshared(f *Facts) Result {
	if f.VGs.Err != nil {
		return skip("the volume groups cannot be listed")
	}
	lockType := map[string]string{}
	for _, c := range f.VGs.Value {
		lockType[c.VG.Name] = c.VG.LockType
	}
	var found findings
	guests := map[string][]string{}
	for _, g := range f.Guests {
		for _, d := range g.Disks {
			if lockType[d.VG] == "none" && f.Members[d.VG] == nil && !slices.Contains(guests[d.VG], g.Name) {
				guests[d.VG] = append(guests[d.VG], g.Name)
			}
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(guests)) {
		found.warn("if other hosts can access it, deactivate its volumes everywhere and run "+
			api.Advise("vgchange --lock-type sanlock %s", vg).String()+
			" (prerequisites: /usr/share/doc/virtlvm/how-to/set-up-hosts.md), or see unsafe_claims in virtlvm.toml(5)",
			"%s is not a shared volume group; its guests (%s) could run on two hosts", vg, join(guests[vg], ", "))
	}
	return found.result("")
}

func checkClaims(f *Facts) Result {
	if f.VGs.Err != nil {
		return skip("the volume groups cannot be listed")
	}
	var found findings
	var names []string
	for _, vg := range slices.Sorted(maps.Keys(f.Members)) {
		members := f.Members[vg]
		i := slices.IndexFunc(f.VGs.Value, func(c status.Condition) bool { return c.VG.Name == vg })
		switch {
		case !slices.Contains(members, f.Host):
			found.fail("add this host to members in [vg."+vg+"] of virtlvm.toml on all members", "%s is not a member of %s (%s); guests that use "+
				"it cannot start on this host", f.Host, vg, join(members, ", "))
			continue
		case i < 0:
			found.warn("check the storage paths and the devices file or filter in lvm.conf", "%s has unsafe_claims in virtlvm.toml "+
				"but was not found on this host", vg)
		case f.VGs.Value[i].VG.LockType != "none":
			found.warn("remove [vg."+vg+"] from virtlvm.toml", "unsafe_claims is ignored because %s now has lock type %s", vg, f.VGs.Value[i].VG.LockType)
			continue
		}
		names = append(names, vg+" ("+join(members, ", ")+")")
		for _, host := range slices.Sorted(maps.Keys(f.Claims[vg])) {
			switch err := f.Claims[vg][host]; {
			case errors.Is(err, locking.ErrFenced):
				found.warn("start the host to clear its fenced status; if it is not powered off, run "+
					api.Advise("virtlvm host fenced %s --withdraw", host).String(), "member %s of %s is "+
					"unreachable and marked as fenced; guests start without consulting it", host, vg)
			case err != nil:
				found.fail("restore the host or, if it is certainly powered off, run "+api.Advise("virtlvm host fenced %s", host).String()+
					"; the members must be the same on all hosts", "member %s of %s: %s", host, vg, api.OneLine(err.Error()))
			}
		}
	}
	if len(f.Members) == 0 {
		names = []string{"not used"}
	}
	return found.result("%s", join(names, "; "))
}

func checkAutoactivation(f *Facts) Result {
	var found findings
	for _, c := range f.managed() {
		if !c.VG.Autoactivation {
			continue
		}
		cmd := lvm.NoAutoactivationCmd(c.VG.Name)
		fix := "run " + api.Advise("%s", api.Argv(cmd.Argv())).String()
		if c.Claimed {
			fix = "on one host only, while no other host modifies the volume group, " + fix
		}
		found.warn(fix, "enabled for %s; a booting host can activate every unlocked volume and block guests on other hosts", c.VG.Name)
		// Without a lock on it two hosts could write the metadata at once.
		if c.Started && !c.Stuck && !c.Claimed {
			found.repair(Repair{c.VG.Name, activation.Repair{Cmd: cmd, Target: model.Volume{VG: c.VG.Name, ID: model.VolumeID{VG: c.VG.UUID}}}})
		}
	}
	return found.result("")
}
