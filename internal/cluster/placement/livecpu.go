package placement

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/platform"
)

// CheckLiveCPU refuses a live migration that libvirt would fail because of the hosts' QEMU releases, and warns about one between
// processors of different vendors. What cannot be determined is left to libvirt.
func (l Local) CheckLiveCPU(ctx context.Context, peers api.Caller, to string, definition []byte) error {
	needs := platform.NeedsOf(definition)
	cpu, err := platform.MultiCoreCPU(definition)
	if err != nil || (cpu == "" && needs.Type != "kvm") {
		return err
	}
	both := l.AskHardware(ctx, peers, []string{l.Name, to}, nil)
	here := both[0].Offers
	there := both[1].Offers
	if here.Type == "" || there.Type == "" {
		return nil
	}
	if risk := vendorRisk(here.Vendor(), there.Vendor()); risk != "" && needs.Type == "kvm" {
		api.Warn(ctx, api.WarnPlacement, to, "%s", risk)
	}
	if cpu == "" || here.ReportsHT() == there.ReportsHT() {
		return nil
	}
	// Distributions patch libvirt, so only a trial can tell.
	trial := platform.Needs{Virtual: needs.Bare(), TrialCPU: cpu}
	trial.CPUs = needs.CPUs
	answer := l.AskHardware(ctx, peers, []string{to}, []platform.Needs{trial})[0]
	if len(answer.Lacks) == 0 || len(answer.Lacks[0]) == 0 {
		return nil
	}
	return fmt.Errorf("it needs a shutdown, because it has several cores and only one of the hosts has QEMU 10 or later (%s); "+
		"stop it, and start it there", answer.Lacks[0][0])
}

// vendorRisk describes a migration between the processors of two vendors, unless they are the same or unknown.
func vendorRisk(from, to string) string {
	if from == "" || to == "" || from == to {
		return ""
	}
	return fmt.Sprintf("a guest can crash after a live migration from %s to %s processors", from, to)
}

func (l Local) vendor(ctx context.Context) string {
	host, err := l.Hypervisor.Platform(ctx)
	tolerate.Log(ctx, "determine the CPU vendor of this host", err) // it only ranks the hosts
	return host.Vendor()
}

func differences(hosts []platform.Host) (all []string) {
	for _, h := range hosts {
		if risk := vendorRisk(hosts[0].Vendor(), h.Vendor()); risk != "" {
			all = append(all, risk)
		}
		if hosts[0].ReportsHT() != h.ReportsHT() {
			all = append(all, "only some hosts have QEMU 10 or later, so guests with several cores may not migrate between them")
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
