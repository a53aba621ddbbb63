package savedmemory

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// markTimeout bounds the release hook's wait for the marks.
const markTimeout = 30 * time.Second

// Preparing implements lifecycle.Memory. The marks are voided as late as possible, so that the image survives a failed start.
func (g *Guard) Preparing(ctx context.Context, call api.HookCall, d *domain.Domain) error {
	if len(g.writerHolds(d.UUID)) == 0 {
		return nil
	}
	images, err := g.imagesOfStart(ctx, call)
	if err != nil {
		return err
	}
	resuming := len(images) > 0
	g.updateRun(d.UUID, func(r *run) { *r = run{Since: r.Since, Resuming: resuming} })
	if !resuming {
		return nil
	}
	return g.checkLocked(view.New(ctx), d, images)
}

// Launching implements lifecycle.Memory. It is the last call before a guest that boots can write. The stamp is requested now,
// so that it is ahead of any save in libvirt's queue.
func (g *Guard) Launching(ctx context.Context, uuid string) error {
	holds := g.writerHolds(uuid)
	if len(holds) == 0 {
		return nil
	}
	if !g.runs.get(uuid).Resuming {
		vols, err := g.listed(ctx, holds)
		if err != nil {
			return err
		}
		if err := g.void(ctx, withSavedMark(vols)); err != nil {
			return err
		}
	}
	g.updateRun(uuid, func(r *run) { r.ID = randomID() })
	g.Renew(uuid)
	return nil
}

// Launched implements lifecycle.Memory. It is the last call before a guest that has loaded an image can write. Volumes without a
// mark get a void one, so that the image of an earlier release resumes only once.
func (g *Guard) Launched(ctx context.Context, uuid string) error {
	holds := g.writerHolds(uuid)
	if len(holds) == 0 {
		return nil
	}
	if g.runs.get(uuid).Resuming {
		vols, err := g.listed(ctx, holds)
		if err != nil {
			return err
		}
		if err := g.void(ctx, vols); err != nil {
			return err
		}
	}
	g.updateRun(uuid, func(r *run) {
		r.Resuming = false
		r.Since = time.Now().UnixMilli()
	})
	return nil
}

// Ended implements lifecycle.Memory. It marks the volumes of a guest that has been saved.
func (g *Guard) Ended(ctx context.Context, uuid string, call api.HookCall) {
	g.takeRestore(uuid)
	pauses, err := g.Gate.TakePauses(uuid)
	tolerate.Log(ctx, "read the pauses of a guest", err) // a host without the gate has none either
	var ended run
	g.updateRun(uuid, func(r *run) {
		ended = *r
		*r = run{Version: r.Version, Since: r.Since}
	})
	if ended.ID == "" || call.Stamp.BootID != g.e.BootID || g.ReasonOf(call) != "saved" {
		return
	}
	ctx, cancel := context.WithTimeout(view.New(context.WithoutCancel(ctx)), markTimeout)
	defer cancel()
	if err := g.markSaved(ctx, uuid, ended, pauses, call.XML); err != nil {
		g.e.Health.Event(api.EventGuest, call.Guest, fmt.Sprintf("cannot record the save of guest %s on its volumes, so "+
			"'virsh restore' may refuse the image: %v; see %s", call.Guest, err, manual))
	}
}

// ReasonOf implements lifecycle.Memory.
func (g *Guard) ReasonOf(release api.HookCall) string {
	if release.Extra == "" || release.Extra == "-" { // libvirt before 10.5 gives no reason
		return g.EndReason(release.Guest)
	}
	return release.Extra
}

// markSaved marks the volumes that a saved guest still has locked. live is its last XML, which a spooled call lacks.
func (g *Guard) markSaved(ctx context.Context, uuid string, ended run, pauses gate.Pauses, live []byte) error {
	m := mark{state: stateSaved, guest: uuid, stamp: ended.Stamp, since: ended.Since, at: time.Now().UnixMilli()}
	stamp, err := domain.StampOf(live)
	if err != nil {
		return err
	}
	if runOf(stamp) == ended.ID {
		m.stamp = stamp
	}
	m.since = max(m.since, pauses.Paused.UnixMilli())
	// A pause that has ended since the guest got its stamp may have been that of a memory snapshot.
	mayShareStamp := pauses.Resumed.UnixMilli() > ended.Since
	if mayShareStamp {
		m.stamp = ended.ID
	}
	if g.liveness(uuid) == running.Alive {
		return api.NewError(api.KindInUse, "the guest is running again")
	}
	holds := slices.DeleteFunc(g.writerHolds(uuid), func(h model.Hold) bool { return h.Role == model.RoleShareable })
	now, err := g.e.Observer.Observe(ctx)
	if err != nil {
		return err
	}
	for _, h := range holds {
		if handoff.Stale(h) || now.OfHold(h).Lock == model.ModeOff {
			return api.Errorf(api.KindLocking, "another host may have written to %s", h.Name)
		}
	}
	vols, err := g.current(ctx, holds)
	if err != nil {
		return err
	}
	savedBefore := slices.ContainsFunc(vols, func(v model.Volume) bool { return markOf(v).state != "" })
	m.first = !savedBefore && !mayShareStamp
	return g.setMarks(ctx, vols, func(mark) mark { return m })
}

// Adopted implements lifecycle.Memory. It covers guests and disks that no hook has announced.
func (g *Guard) Adopted(ctx context.Context, uuid string) error {
	holds := g.writerHolds(uuid)
	if len(holds) == 0 {
		return nil
	}
	vols, err := g.listed(ctx, holds)
	if err != nil {
		return err
	}
	marked := withSavedMark(vols)
	unknown := g.runs.get(uuid).ID == ""
	// The marks were read first, so none is from a save that has ended the QEMU which is seen here.
	if len(marked) == 0 && !unknown || g.liveness(uuid) != running.Alive || g.runs.get(uuid).Resuming {
		return nil
	}
	if unknown {
		g.updateRun(uuid, func(r *run) { r.ID = randomID() })
		g.Renew(uuid)
	}
	return g.void(ctx, marked)
}

func (g *Guard) liveness(uuid string) running.Liveness {
	snap, err := g.Guests.Observe()
	if err != nil {
		return running.Unknown
	}
	return snap.Liveness(uuid, "")
}
