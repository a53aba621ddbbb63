package provision

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/platform"
)

// chooseMachine returns a versioned machine type that all hosts have.
func (d *draft) chooseMachine(s spec) (string, error) {
	wanted := cmp.Or(s.machine, platform.Q35)
	if old := platform.Machine(d.hosts, platform.I440FX); wanted == "i440fx" || s.machine == "" && s.legacy && old != "" && !platform.Deprecated(d.hosts, old) {
		wanted = platform.I440FX
	} else if s.machine == "" && s.legacy {
		d.warnings = append(d.warnings, "the guest has the chipset Q35, because i440FX is deprecated or missing; if it does not boot, import it with --machine pc")
	}
	machine := platform.Machine(d.hosts, wanted)
	switch family := platform.Family(wanted); {
	case family == "":
		return "", deps.BadRequest("invalid machine type %q; specify q35, pc, or one of their versions from 'virsh capabilities'", s.machine)
	case machine == "":
		return "", deps.Unsupported("no %s machine type is supported by all hosts; install the same QEMU version on every host, or specify another --machine", wanted)
	case s.secureBoot && family != platform.Q35:
		return "", deps.BadRequest("Secure Boot requires the machine type q35; omit --machine")
	}
	d.warnIfDeprecated("machine type", machine)
	return machine, nil
}

func (d *draft) chooseCPU(s spec) (*libvirtxml.DomainCPU, error) {
	cpu, err := platform.GuestCPU(d.hosts, s.cpu)
	switch {
	case err != nil:
		return nil, deps.BadRequest("%v", err)
	case cpu.Model != nil:
		d.warnIfDeprecated("CPU model", cpu.Model.Value)
	case d.lacking(func(h platform.Host) bool { return h.CPU == d.hosts[0].CPU }) != "":
		d.warnings = append(d.warnings, "the hosts' CPUs differ, so a guest with "+cpu.Mode+" cannot migrate between all of them")
	}
	return cpu, nil
}

func (d *draft) warnIfDeprecated(what, name string) {
	if platform.Deprecated(d.hosts, name) {
		d.warnings = append(d.warnings, fmt.Sprintf("the %s %s is deprecated, so the guest may not start after an upgrade of QEMU", what, name))
	}
}

// checkHardware asks the libvirt of every host about the finished definition.
func (k base) checkHardware(ctx context.Context, d *draft) error {
	needs := []platform.Needs{platform.NeedsOf([]byte(d.Definition))}
	needs[0].CPU = "" // each host has listed the model as usable, which is more accurate than a comparison
	for i, h := range k.Placement().AskHardware(ctx, k.Peers, d.names, needs) {
		if len(h.Lacks) > 0 && len(h.Lacks[0]) > 0 {
			return deps.Unsupported("%s could not run guest %s: %s; specify other hardware, or another --machine", d.names[i], d.Name, strings.Join(h.Lacks[0], "; "))
		}
	}
	return nil
}
