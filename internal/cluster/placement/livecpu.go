package placement

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/platform"
)

// CheckLiveCPU refuses a live migration to a host that lacks the guest's CPU, device models or security model, by the comparison of a
// drain. libvirt does not verify a CPU that is passed through. It also refuses a migration that libvirt would fail because of the hosts'
// QEMU releases, and warns about one between processors of different vendors.
func (l Local) CheckLiveCPU(ctx context.Context, peers api.Caller, to string, definition []byte) error {
	needs := l.liveNeeds(ctx, definition)
	multiCore, err := platform.MultiCoreCPU(definition)
	if err != nil {
		return err
	}
	runsAnywhere := needs.CPU == "" && needs.Type != "kvm" && needs.Models == "" && !needs.DependsOnHost()
	if runsAnywhere && multiCore == "" {
		return nil
	}

	there, err := callHardware.Do(ctx, peers, to, []platform.Needs{{Virtual: needs.Virtual, Labels: needs.Labels, TSC: needs.TSC}})
	if err != nil && needs.CPU != "" {
		return api.Errorf(api.KindUnknown, "cannot determine whether %s has the guest's CPU: %v", to, err)
	}
	tolerate.Log(ctx, "query the hardware of a host", err) // libvirt checks the rest
	here, err := l.Hypervisor.Platform(ctx)
	tolerate.Log(ctx, "query the hardware of a host", err)

	areBothKnown := here.Type != "" && there.Offers.Type != ""
	if areBothKnown && multiCore != "" && here.ReportsHT() != there.Offers.ReportsHT() {
		if err := l.tryMultiCore(ctx, peers, to, needs, multiCore); err != nil {
			return err
		}
	}
	if lack := there.firstLack(); lack != "" {
		return fmt.Errorf("%s; choose another host, or stop the guest and start it there", lack)
	}
	if risk := vendorRisk(here.Vendor(), there.Offers.Vendor()); risk != "" && needs.Type == "kvm" {
		api.Warn(ctx, api.WarnPlacement, to, "%s", risk)
	}
	return nil
}

// tryMultiCore has a host start QEMU with a CPU of several cores. Distributions patch libvirt, so only a trial can tell.
func (l Local) tryMultiCore(ctx context.Context, peers api.Caller, host string, needs platform.Needs, cpu string) error {
	trial := platform.Needs{Virtual: needs.Bare(), TrialCPU: cpu}
	trial.CPUs = needs.CPUs
	answers, missing := l.AskHardware(ctx, peers, []string{host}, []platform.Needs{trial})
	there, answered := answers.Of(host)
	if !answered {
		return api.Errorf(api.KindUnknown, "cannot determine whether %s can receive a guest with several cores: %v", host, missing.Of(host))
	}
	lack := there.firstLack()
	if lack == "" {
		return nil
	}
	return fmt.Errorf("it needs a shutdown, because it has several cores and only one of the hosts has QEMU 10 or later (%s); "+
		"stop it, and start it there", lack)
}

// firstLack returns what a host lacks for the only guest of a query, or "".
func (h Hardware) firstLack() string {
	if len(h.Lacks) == 0 || len(h.Lacks[0]) == 0 {
		return ""
	}
	return h.Lacks[0][0]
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
