package platform

import (
	"slices"

	"libvirt.org/go/libvirtxml"
)

func enlightenments(caps libvirtxml.DomainCaps) (all []string) {
	if caps.Features != nil && caps.Features.HyperV != nil {
		for _, e := range caps.Features.HyperV.Enums {
			all = append(all, e.Values...)
		}
	}
	return all
}

// HyperV returns the enlightenments for Windows that all hosts have, or nil. None of them hinders a migration. The guest
// also needs the timer hypervclock.
func HyperV(hosts []Host) *libvirtxml.DomainFeatureHyperV {
	on := func(needs ...string) *libvirtxml.DomainFeatureState {
		for _, name := range needs {
			if !All(hosts, func(h Host) bool { return h.Type == "kvm" && slices.Contains(h.HyperV, name) }) {
				return nil
			}
		}
		return &libvirtxml.DomainFeatureState{State: "on"}
	}
	f := libvirtxml.DomainFeatureHyperV{
		Relaxed: on("relaxed"), VAPIC: on("vapic"), VPIndex: on("vpindex"), Runtime: on("runtime"), Synic: on("vpindex", "synic"), IPI: on("vpindex", "ipi"),
	}
	if state := on("spinlocks"); state != nil {
		f.Spinlocks = &libvirtxml.DomainFeatureHyperVSpinlocks{DomainFeatureState: *state, Retries: 8191}
	}
	if state := on("vpindex", "synic", "stimer"); state != nil {
		f.STimer = &libvirtxml.DomainFeatureHyperVSTimer{DomainFeatureState: *state}
	}
	if f == (libvirtxml.DomainFeatureHyperV{}) {
		return nil
	}
	return &f
}
