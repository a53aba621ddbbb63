package cluster

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/daemon/node"
)

// probeVirt is node.Probes on a fake libvirt, whose guests show one picture and always answer through their agent.
type probeVirt struct{ h *Host }

// Probes returns the probes of the host's libvirt.
func (h *Host) Probes() node.Probes { return probeVirt{h} }

func (probeVirt) Screenshot(context.Context, string) ([]byte, error) { return []byte("P6 panic"), nil }

func (probeVirt) ResumePanicked(context.Context, string) error { return errors.ErrUnsupported }

func (probeVirt) PingAgent(context.Context, string) error { return nil }

func (v probeVirt) Ping(context.Context) error { return v.h.LibvirtFault.Get() }

func (v probeVirt) PingQEMU(ctx context.Context, uuid string) error {
	if _, frozen := v.h.Frozen.Load(uuid); frozen {
		v.h.UnansweredPings.Add(1)
		return ErrLibvirtHangs
	}
	return v.Ping(ctx)
}

func (v probeVirt) Unanswered(ctx context.Context, uuids []string) (map[string]time.Duration, error) {
	waits := map[string]time.Duration{}
	for _, uuid := range uuids {
		switch since, _ := v.h.Frozen.Load(uuid); since := since.(type) {
		case time.Time:
			waits[uuid] = time.Since(since)
		case time.Duration: // rpc.InJob
			waits[uuid] = since
		}
	}
	return waits, v.Ping(ctx)
}

// What the calls to a libvirt return that hangs, or that crashes in a loop.
var (
	ErrLibvirtHangs = api.NewError(api.KindUnknown, "libvirt timed out")
	ErrLibvirtFails = api.NewError(api.KindUnreachable, "libvirt cannot be reached")
)
