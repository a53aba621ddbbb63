package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// onlinePatience is how long an operating system gets to take new CPUs and memory.
const onlinePatience = 30 * time.Second

// Grow adds CPUs and memory to a running guest, as far as it lacks them and has room. It leaves the definition alone, and can be
// repeated. If the guest has an agent, it also brings them online; Online tells whether that has succeeded.
func (v *Virt) Grow(ctx context.Context, uuid string, wanted api.GuestSize) error {
	failed := tell(ctx, v.patient(), "add CPUs or memory to the running guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return plug(l, dom, wanted)
	})

	const what = "bring the CPUs and memory of the guest online"
	tolerate.Log(ctx, what, tell(ctx, v.forAgent(), what, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		live, err := l.DomainGetXMLDesc(dom, 0)
		if err != nil || !domain.HasAgent([]byte(live)) {
			return err
		}
		plugged, err := domainedit.Plugged([]byte(live))
		if err != nil || plugged == (api.GuestSize{}) {
			return err
		}
		return bringOnline(ctx, agentOf(l, dom), plugged)
	}))
	return failed
}

func plug(l *libvirt.Libvirt, dom libvirt.Domain, wanted api.GuestSize) (failed error) {
	live, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return err
	}
	growth, err := domainedit.GrowthOf([]byte(live), wanted)
	if err != nil {
		return err
	}
	if growth.To.CPUs > growth.From.CPUs {
		failed = l.DomainSetVcpusFlags(dom, uint32(growth.To.CPUs), uint32(libvirt.DomainVCPULive)) //nolint:gosec // within libvirt's maximum
	}
	if growth.Module != "" {
		failed = errors.Join(failed, l.DomainAttachDeviceFlags(dom, growth.Module, InGuest.flag()))
	}
	return failed
}

// bringOnline keeps asking, because the operating system notices new hardware only after a moment.
func bringOnline(ctx context.Context, guest agent, plugged api.GuestSize) error {
	for deadline := time.Now().Add(onlinePatience); ; {
		seen, err := guest.hardware()
		if err != nil {
			return err
		}
		if len(domainedit.Offline(plugged, seen.online())) == 0 {
			return nil
		}
		refused := guest.activate(seen) // it may compete with udev
		if time.Now().After(deadline) || !wait.Sleep(ctx, time.Second/2) {
			return refused
		}
	}
}

// Online returns what the operating system of a guest has online, according to its agent. The memory is in whole blocks, and 0 if
// the agent cannot tell, as on Windows. libvirt has no API for that, and so reports the guest as tainted afterwards.
func (v *Virt) Online(ctx context.Context, uuid string) (api.GuestSize, error) {
	const what = "query the CPUs and memory of the guest"
	return ask(ctx, v, what, uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (api.GuestSize, error) {
		seen, err := agentOf(l, dom).hardware()
		return seen.online(), err
	})
}
