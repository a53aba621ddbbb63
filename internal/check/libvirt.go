package check

import (
	"slices"
	"strings"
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
		// The policy has no rule that lets virtqemud run a hook; libvirtd is unconfined.
		if f.Units.Value["virtqemud.socket"].Active == "active" || f.Units.Value["virtqemud.service"].Active == "active" {
			found.warn("see /usr/share/doc/virtlvm/README.SELinux",
				"SELinux may prevent virtqemud from running the hook; no call has been received yet")
		}
	}
	return found.result("")
}

// Pool is a storage pool of libvirt of type logical.
type Pool struct {
	Name, VG  string
	Running   bool
	Autostart bool
}

// checkPools: reports logical pools. Starting one runs `vgchange -aly VG`, which locks every available
// volume, and stopping it runs `vgchange -aln VG`.
func checkPools(f *Facts) Result {
	managed := map[string]bool{}
	for _, c := range f.managed() {
		managed[c.VG.Name] = true
	}
	if f.VGs.Err != nil {
		return skip("the volume groups cannot be listed")
	}
	var found findings
	if f.Pools.Err != nil {
		found.warn("", "cannot read all pools: %s", f.Pools.Err)
	}
	for _, p := range f.Pools.Value {
		if !managed[p.VG] {
			continue
		}
		name := show(p.Name)
		switch {
		case p.Autostart:
			found.fail("run 'virsh pool-autostart --disable "+name+"'; specify guest disks as /dev/"+p.VG+"/LV, and undefine the pool "+
				"when it is inactive",
				"pool %s autostarts and activates every unlocked volume in %s, which blocks guests on other hosts", name, p.VG)
		case p.Running:
			found.warn("do not stop the pool while guests are running, because that deactivates volumes; specify guest disks as /dev/"+p.VG+"/LV, and undefine the pool "+
				"when it is inactive",
				"pool %s is active; starting it activated every unlocked volume in %s", name, p.VG)
		default:
			found.warn("run 'virsh pool-undefine "+name+"' and specify guest disks as /dev/"+p.VG+"/LV", "starting pool %s would "+
				"activate every unlocked volume in %s", name, p.VG)
		}
	}
	return found.result("")
}
