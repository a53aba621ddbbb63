package lifecycle

import (
	"bytes"
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// asyncSnapshot is libvirt's asynchronous job while it creates or deletes a snapshot.
const asyncSnapshot = "snapshot"

// admissions is the part of a guestRecord about new images. libvirt does not report that an operation has failed after
// its image was admitted, so the image stays held and announced until the status file shows it or the operation has ended.
type admissions struct {
	admitting    int    // calls in progress
	admitted     uint64 // counts the calls
	unconcluded  bool   // the end of an operation is awaited
	awaited      []awaitedImage
	base         model.ImageName // the backing image that was admitted last
	baseTaggable bool            // it is a managed volume that can have tags
}

// awaitedImage is a held volume that the status file has not shown yet.
type awaitedImage struct {
	name     model.ImageName
	volume   model.VolumeID
	borrowed bool // it was activated with LVM, and stays active if the guest does not use it
}

func (a *admissions) forgetImages() {
	a.unconcluded = false
	a.awaited = nil
	a.base = ""
}

func (a *admissions) awaits(id model.VolumeID) bool {
	return slices.ContainsFunc(a.awaited, func(im awaitedImage) bool { return im.volume == id })
}

// beginAdmission keeps conclude from acting on what it has seen before end is called.
func (ad *Adopter) beginAdmission(uuid string) (end func()) {
	count := func(change int) {
		ad.Tracker.update(uuid, func(r *guestRecord) {
			r.admitting += change
			r.admitted++
			r.unconcluded = true
		})
	}
	count(1)
	return func() { count(-1) }
}

// shownImages returns the awaited images that a guest has begun to use.
func (ad *Adopter) shownImages(d *domain.Domain) (shown []awaitedImage) {
	for _, im := range ad.Tracker.guest(d.UUID).awaited {
		if ad.Layers.Writes(d, im.name) {
			shown = append(shown, im)
		}
	}
	return shown
}

// settleSwitches stores the outcomes that the status file shows, and leaves the others to conclude.
func (ad *Adopter) settleSwitches(ctx context.Context, d *domain.Domain) error {
	waiting, err := ad.Layers.ResolveSwitches(ctx, d, nil)
	if (waiting || err != nil) && !ad.Tracker.guest(d.UUID).unconcluded {
		ad.Tracker.update(d.UUID, func(r *guestRecord) { r.unconcluded = true })
		ad.Signals.Kick()
	}
	return err
}

// startConclusion runs conclude if it is due. The first pass must not, because libvirt may be waiting for that pass.
func (ad *Adopter) startConclusion(ctx context.Context, workers *env.Workers, g running.Guest) {
	if g.Alive != running.Alive || !ad.Signals.Ready() || !ad.Tracker.guest(g.UUID).unconcluded {
		return
	}
	workers.Go(ctx, "images "+g.UUID, func(ctx context.Context) {
		if err := ad.conclude(ctx, g); err != nil && ctx.Err() == nil {
			ad.Log.Warn("cannot determine whether a guest uses a new image; will retry", "guest", g.Name, "err", err)
		}
	})
}

// conclude waits for libvirt to finish its operation on a guest, and then gives up the images that it has not used.
func (ad *Adopter) conclude(ctx context.Context, g running.Guest) error {
	before := ad.Tracker.guest(g.UUID).admissions
	if !before.unconcluded || before.admitting > 0 {
		return nil
	}
	doc, err := ad.awaitOperation(ctx, g)
	d := doc.Domain
	if d == nil {
		return err
	}
	finished := func() bool { return ad.Tracker.guest(g.UUID).admitted == before.admitted }
	if err := ad.Links.Withdraw(ctx, g.UUID, finished); err != nil {
		return err
	}
	if _, err := ad.Layers.ResolveSwitches(ctx, d, finished); err != nil {
		return err
	}
	shown := ad.shownImages(d)
	ad.Holds.Commit(ctx, func(tx *hold.Tx) {
		r := ad.Tracker.recordOf(tx.Set, g.UUID)
		if r.admitted != before.admitted {
			return
		}
		for _, im := range r.awaited {
			if h, held := tx.Get(g.UUID, im.volume); held && im.borrowed && !slices.Contains(shown, im) {
				tx.Delete(h)
			}
		}
		r.forgetImages()
		ad.Tracker.sequence++
		r.adoptedAt = ad.Tracker.sequence // an older snapshot may lack the images that are in use
		r.recheck = true
	})
	ad.Signals.Kick()
	return nil
}

// awaitOperation returns the status of a guest after libvirt's current operation. It is empty if that goes on or the guest has stopped.
func (ad *Adopter) awaitOperation(ctx context.Context, g running.Guest) (Document, error) {
	if err := ad.AwaitOperation(ctx, g.UUID); err != nil {
		return Document{}, err
	}
	s, err := ad.Tracker.Snapshot()
	if g = s.ByUUID[g.UUID]; err != nil || g.Alive != running.Alive {
		return Document{}, err
	}
	if g.Job.Async == asyncSnapshot || preparesBackup(g) { // asynchronous jobs let queries pass
		return Document{}, nil
	}
	return ad.Tracker.ReadStatus(g)
}

// preparesBackup reports whether libvirt has begun a backup job that has no targets yet.
func preparesBackup(g running.Guest) bool {
	return g.Job.Async == domain.JobBackup && !bytes.Contains(g.XML, []byte("<domainbackup"))
}
