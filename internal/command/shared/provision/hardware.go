package provision

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

// chooseMachine returns a versioned machine type that all hosts have.
func (d *Draft) chooseMachine(s Spec) (string, error) {
	wanted := cmp.Or(s.Machine, platform.Q35)
	prefersLegacy := s.Machine == "" && s.Legacy
	legacy := platform.Machine(d.Hosts, platform.I440FX)
	hasLegacy := legacy != "" && !platform.Deprecated(d.Hosts, legacy)
	if wanted == "i440fx" || (prefersLegacy && hasLegacy) {
		wanted = platform.I440FX
	} else if prefersLegacy {
		d.Warnings = append(d.Warnings,
			"the guest has the chipset Q35, because i440FX is deprecated or missing; if it does not boot, import it with --machine pc")
	}
	machine := platform.Machine(d.Hosts, wanted)
	family := platform.Family(wanted)
	switch {
	case family == "":
		return "", refuse.BadRequest("invalid machine type %q; specify q35, pc, or one of their versions from %s",
			s.Machine, api.Advise("virsh capabilities"))
	case machine == "":
		return "", refuse.Unsupported("no %s machine type is supported by all hosts; "+
			"install the same QEMU version on every host, or specify another --machine", wanted)
	case s.SecureBoot && family != platform.Q35:
		return "", refuse.BadRequest("Secure Boot requires the machine type q35; omit --machine")
	}
	d.warnIfDeprecated("machine type", machine)
	return machine, nil
}

// ChooseCPU returns the CPU that a spec asks for, or the default for these hosts.
func (d *Draft) ChooseCPU(s Spec) (*libvirtxml.DomainCPU, error) {
	cpu, err := platform.GuestCPU(d.Hosts, s.CPU)
	switch {
	case err != nil:
		return nil, refuse.BadRequest("%v", err)
	case cpu.Model != nil:
		d.warnIfDeprecated("CPU model", cpu.Model.Value)
	case d.Lacking(func(h platform.Host) bool { return h.CPU == d.Hosts[0].CPU }) != "":
		d.Warnings = append(d.Warnings, "the hosts' CPUs differ, so a guest with "+cpu.Mode+" cannot migrate between all of them")
	}
	return cpu, nil
}

func (d *Draft) warnIfDeprecated(what, name string) {
	if platform.Deprecated(d.Hosts, name) {
		d.Warnings = append(d.Warnings, fmt.Sprintf("the %s %s is deprecated, so the guest may not start after an upgrade of QEMU",
			what, name))
	}
}

// CheckHardware asks the libvirt of every host about the finished definition.
func (k Base) CheckHardware(ctx context.Context, d *Draft) error {
	needs := []platform.Needs{platform.NeedsOf([]byte(d.Definition))}
	if needs[0].Trial {
		needs[0].TrialCPU = needs[0].CPU
	}
	needs[0].CPU = "" // each host has listed the model as usable, which is more accurate than a comparison
	answers, missing := k.Placement().AskHardware(ctx, k.Peers, d.Names, needs)
	var problems hosts.Problems
	for _, answer := range answers {
		if lacks := answer.Value.Lacks; len(lacks) > 0 && len(lacks[0]) > 0 {
			problems.Add(answer.Host, "guest "+d.Name+": "+strings.Join(lacks[0], "; "))
		}
	}
	if problems.Any() {
		return refuse.Unsupported("%s; specify other hardware, or another --machine", problems.Describe("%s could not run %s"))
	}
	for _, m := range missing {
		api.Warn(ctx, api.WarnNotChecked, m.Host, "%s may be unable to run the guest: %s", m.Host, api.OneLine(m.Err.Error()))
	}
	return nil
}
