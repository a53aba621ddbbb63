package check

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// AppArmor describes the confinement of libvirt.
type AppArmor struct {
	Enabled bool
	Err     error
	// Enforced lists the libvirt daemon profiles in enforce mode. Allows is true if all of them permit
	// executing hooks.
	Enforced []string
	Allows   bool
}

// SELinux describes the confinement of libvirt.
type SELinux struct {
	Enforcing bool
	Label     string // context of the hook; "" if not known
}

// checkConfinement: reports a policy that denies the hook and so prevents all guest starts. A recorded
// hook call proves that the policy allows it.
func checkConfinement(f *Facts) Result {
	if !f.AppArmor.Enabled && !f.SELinux.Enforcing && f.AppArmor.Err == nil {
		return pass("not enforced")
	}
	for _, p := range f.Libvirt.Value {
		if !f.HookCalls[p.PID].Value.IsZero() {
			return pass("%s has run the hook", p.Name)
		}
	}
	var found findings
	switch {
	case f.AppArmor.Err != nil:
		found.warn("", "cannot determine the AppArmor status: %s", f.AppArmor.Err)
	case f.AppArmor.Enabled && len(f.AppArmor.Enforced) > 0 && !f.AppArmor.Allows:
		found.fail("add '/etc/libvirt/hooks/** rmix,' to the profile; see /usr/share/doc/virtlvm/README.AppArmor",
			"the AppArmor profile of %s does not allow the hook to run", strings.Join(f.AppArmor.Enforced, ", "))
	}
	if f.SELinux.Enforcing {
		types := []string{"virt_hook_t", "virt_etc_t", "virt_etc_rw_t"}
		if parts := strings.Split(f.SELinux.Label, ":"); len(f.Hook.Ours) > 0 && len(parts) > 2 && !slices.Contains(types, parts[2]) {
			found.warn("run 'restorecon -Rv /etc/libvirt/hooks'", "the hook has the SELinux type %s", parts[2])
		}
	}
	return found.result("")
}

// Pool is a storage pool of libvirt of type logical.
type Pool struct {
	Name, VG  string
	Autostart bool
}

// checkPools reports the uses of logical pools that virtlvm cannot make harmless.
func checkPools(f *Facts) Result {
	if f.VGs.Err != nil {
		return skip("the volume groups cannot be listed")
	}
	var found findings
	if f.Pools.Err != nil {
		found.warn("", "cannot read all pools: %s", f.Pools.Err)
	}
	for _, c := range f.managed() {
		for _, p := range f.Pools.Value {
			name := show(p.Name)
			disable := "run " + api.Advise("virsh pool-autostart --disable %s", name).String() + "; virtlvm activates the pool when a guest needs it"
			switch {
			case p.VG != c.VG.Name:
			case c.Claimed && p.Autostart:
				found.fail(disable, "pool %s autostarts and activates every volume in %s, including those in use on other hosts", name, p.VG)
			case c.Claimed:
				found.warn("do not start the pool manually, and do not create or delete volumes through it",
					"pool %s can change %s, which has no lock manager", name, p.VG)
			case p.Autostart:
				found.warn(disable, "pool %s autostarts, which can briefly lock every idle volume in %s and prevent other hosts from restoring saved guests", name, p.VG)
			}
		}
	}
	return found.result("")
}
