package activation

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/clients"
)

// RequestedFunc reports whether the program with a PID is the client for which libvirt opens the disks of a guest.
type RequestedFunc func(ctx context.Context, program int, r clients.Request) (bool, error)

// refuseWritingPrograms refuses a guest the volumes to which a program of `virtlvm run` has write access, unless that program has
// asked libvirt for this, as virt-install does. A program that has closed a volume may open it again. The caller holds the VG lock.
func (aq *Acquirer) refuseWritingPrograms(ctx context.Context, t Request, needs []model.Need) error {
	if !model.IsGuest(t.Owner) {
		return nil
	}
	hasAsked := map[string]bool{}
	for _, h := range aq.Holds.YieldingPrograms(t.Owner, needs) {
		if hasAsked[h.Owner] {
			continue
		}
		program, _ := model.ProcessOf(h.Owner)
		asked, err := aq.Requested(ctx, program.PID, clients.Request{Guest: t.Guest, UUID: t.Owner, Running: t.Attempt.Seen})
		if err != nil {
			return api.Errorf(api.KindHeld, "%s is held on %s by %s, and it is unknown whether this is that program's own request, because %v; "+
				"wait for that program to exit, or let it use virsh", h.Name, aq.Host, h.Subject(), err)
		}
		if !asked {
			return hold.HeldByProcess(h, aq.Host)
		}
		hasAsked[h.Owner] = true
	}
	return nil
}
