package rpc

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
)

const (
	// maxBlocked bounds the workers of libvirt that probes leave waiting for QEMUs. It serves five calls of one client at once.
	maxBlocked = 4
	// probeWait is how long a probe delays that of the next guest.
	probeWait = time.Second
)

// InJob is the wait for a QEMU during a background job, such as a save. libvirt then tells only the age of that job.
const InJob time.Duration = -1

// Ping fails unless libvirt answers.
func (v *Virt) Ping(ctx context.Context) error {
	_, err := v.Unanswered(ctx, nil)
	return err
}

// Unanswered returns how long libvirt has been waiting for the QEMU of each guest, by UUID. It sends a query to those for which
// nothing waits, so that the next call notices a hang. The error is api.KindBusy if a hook of ours may be delaying libvirt.
func (v *Virt) Unanswered(ctx context.Context, uuids []string) (map[string]time.Duration, error) {
	const what = "query libvirt"
	waits, err := call(ctx, v, what, readSockets, func(l *libvirt.Libvirt) (map[string]time.Duration, error) {
		waits := map[string]time.Duration{}
		var idle []libvirt.Domain
		for _, uuid := range uuids {
			id, err := parseUUID(what, uuid)
			if err != nil {
				return nil, err
			}
			dom := libvirt.Domain{Name: uuid, UUID: id} // libvirt finds it by the UUID
			state, _, millis, err := l.DomainGetControlInfo(dom, 0)
			switch {
			case NotRunning(err):
			case err != nil:
				return nil, err
			case state == uint32(libvirt.DomainControlOccupied):
				waits[uuid] = time.Duration(millis) * time.Millisecond //nolint:gosec // it is less than the uptime
			case state == uint32(libvirt.DomainControlJob):
				waits[uuid] = InJob
			default:
				idle = append(idle, dom)
			}
		}
		probe(l, idle, len(waits))
		return waits, nil
	})
	if err != nil && v.o.HookRuns != nil && v.o.HookRuns() {
		return nil, api.WrapError(api.KindBusy, err.Error(), err)
	}
	return waits, err
}

// PingQEMU fails unless the QEMU of a guest answers. One that has begun to exit does not.
func (v *Virt) PingQEMU(ctx context.Context, uuid string) error {
	return tell(ctx, v, "query QEMU", uuid, queryQEMU)
}

// queryQEMU involves no disk and does not taint a guest.
func queryQEMU(l *libvirt.Libvirt, dom libvirt.Domain) error {
	_, _, err := l.DomainGetIothreadInfo(dom, libvirt.DomainAffectLive)
	return err
}

// probe queries the QEMUs of some guests, and leaves those waiting that do not answer.
func probe(l *libvirt.Libvirt, guests []libvirt.Domain, blocked int) {
	end := time.Now().Add(DefaultTimeout / 2)
	for _, i := range rand.Perm(len(guests)) { //nolint:gosec // if the time runs out, the next call reaches others
		if blocked >= maxBlocked || time.Now().After(end) {
			return
		}
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			_ = queryQEMU(l, guests[i]) //nolint:errcheck // only the lack of an answer matters
		}()
		select {
		case <-answered:
		case <-time.After(probeWait):
			blocked++
		}
	}
}
