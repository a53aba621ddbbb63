package lifecycle

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// updateLinks follows an adoption. A flush waits for QEMU, so it gets a worker of its own.
func (ad *Adopter) updateLinks(ctx context.Context, workers *env.Workers, g running.Guest, doc Document) {
	if !ad.Links.Due(doc.Domain) {
		return
	}
	ad.cancelUnsafePulls(ctx, workers, g, doc.Domain) // Update may wait for the lock of the VG
	workers.Go(ctx, "links "+g.UUID, func(ctx context.Context) {
		ad.Links.Update(ctx, g)
		ad.cancelUnsafePulls(ctx, workers, g, doc.Domain)
	})
}

// cancelUnsafePulls cancels the block pulls whose end could not be undone after a failure. What they have copied is kept.
func (ad *Adopter) cancelUnsafePulls(ctx context.Context, workers *env.Workers, g running.Guest, d *domain.Domain) {
	for _, job := range ad.Links.UnsafePulls(d) {
		workers.Go(ctx, "cancel "+job.String()+" of "+g.UUID, func(ctx context.Context) {
			if !ad.JobGuard.jobRunning(g.UUID, job) {
				return
			}
			reason := "its backing image is not recorded, so a failure at its end would lose data"
			subject := "the " + job.String() + " of guest " + message.Quote(g.Name)
			if err := ad.JobGuard.abortBlockJob(ctx, g, job, reason); err != nil {
				ad.Log.Error("cannot cancel an unsafe block pull", "guest", g.Name, "disk", job.Disk, "err", err)
				return
			}
			ad.Health.Event(api.EventUnsafeJob, g.Name, "cancelled "+subject+": "+reason+"; repeat it once the alarm link-unrecorded has ended")
		})
	}
}

// closeLinks updates the links of the volumes that a running guest has stopped writing, before their holds are released.
func (ad *Adopter) closeLinks(ctx context.Context, uuid string, needs []model.Need) {
	for _, h := range ad.Holds.HoldsBy(uuid) {
		needed := slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.ID == h.Volume })
		exclusive := h.Phase == model.PhaseHeld && h.Mode == model.ModeEX
		awaited := func() bool {
			admitted := ad.Tracker.guest(uuid).admissions
			return admitted.awaits(h.Volume)
		}
		if !needed && exclusive && !awaited() {
			ad.Links.Closed(ctx, uuid, h.Target(), awaited)
		}
	}
}

// settleLinks is updateLinks for a caller that waits.
func (ad *Adopter) settleLinks(ctx context.Context, g running.Guest) error {
	doc, err := ad.Tracker.ReadStatus(g)
	if err == nil && ad.Links.Due(doc.Domain) {
		ad.Links.Update(ctx, g)
	}
	return err
}

// FollowLinks is layers.Links.FollowLinks, for commands.
func (ad *Adopter) FollowLinks(ctx context.Context, uuid string) error {
	return ad.Links.FollowLinks(ctx, uuid)
}

// PrepareLinksForExternalWriter is layers.Links.Entrust, for a command whose job changes a header only after the data.
func (ad *Adopter) PrepareLinksForExternalWriter(ctx context.Context, w activation.Owner) error {
	return ad.Links.PrepareForExternalWriter(w.Context(ctx), w.ID())
}
