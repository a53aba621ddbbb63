package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// watch checks the sources of a volume, in a worker of its own, so that a share that hangs delays no other.
type watch struct {
	busy bool
	// changed is the first proof of a change. It outlasts a source that is put back before the volume could be tagged.
	changed error
	problem error // of the last check
}

// watchSource checks the sources of an import that a guest holds here, and returns the alarm of the previous check.
func (s *Service) watchSource(ctx context.Context, next state, v model.Volume) *alarm.Problem {
	holds := s.Engine.HoldsOf(v.ID)
	i := slices.IndexFunc(holds, func(h model.Hold) bool { return model.IsGuest(h.Owner) && h.Phase == model.PhaseHeld })
	if !v.Importing() || i < 0 {
		return nil
	}
	w := cmp.Or(s.watches[v.ID], &watch{})
	next.watches[v.ID] = w
	if !w.busy {
		w.busy = true
		s.workers.Go(func() {
			problem := s.inspect(view.New(ctx), w, holds[i].Owner, v)
			s.lock()
			defer s.unlock()
			w.busy = false
			w.problem = problem
		})
	}
	return sourceProblem(holds[i].Guest, v, w.problem)
}

// inspect halts a guest if a source of its volume has changed.
func (s *Service) inspect(ctx context.Context, w *watch, uuid string, v model.Volume) error {
	finding := w.changed
	if finding == nil {
		finding = foreign.Check(ctx, s.Files, v)
	}
	if finding == nil || !s.isPending(v) { // the copy may have ended during the check
		return nil
	}
	if !errors.Is(finding, foreign.ErrChanged) {
		return finding
	}

	now, err := s.Guests.Observe()
	if err != nil {
		return errors.Join(finding, err)
	}
	if now.Liveness(uuid, "") == running.Gone { // the hook refuses its start, so it has read nothing
		return nil
	}
	w.changed = finding
	if err := errors.Join(s.halt(ctx, now.ByUUID[uuid], v, finding), s.mark(ctx, v)); err != nil {
		return fmt.Errorf("%w; also, %w", finding, err)
	}
	return finding
}

func (s *Service) isPending(v model.Volume) bool {
	pending := s.Engine.CachedTagged(model.TagRestoring)
	return slices.ContainsFunc(pending, func(other model.Volume) bool { return other.ID == v.ID })
}

// halt pauses a guest for good, and ends the copy into its volume. It does only what is missing.
func (s *Service) halt(ctx context.Context, g running.Guest, v model.Volume, why error) error {
	failed := gate.StoreIn(s.RunDir).Halt(g.UUID, foreign.Advised(why).Error())
	if g.State == guestdisk.StateRunning {
		failed = errors.Join(failed, s.Virt.SetPaused(ctx, g.UUID, true))
	}
	return errors.Join(failed, s.abortPull(ctx, g, v))
}

func (s *Service) abortPull(ctx context.Context, g running.Guest, v model.Volume) error {
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return err
	}
	for _, disk := range dom.Disks {
		if disk.Job.Type != "pull" {
			continue
		}
		isOnVolume, err := s.Disks.IsAt(disk.Source, v.Name(), v.ID)
		if err != nil {
			return err
		}
		if isOnVolume {
			return s.Virt.AbortBlockJob(ctx, g.UUID, disk.Target)
		}
	}
	return nil
}

// mark keeps the guest from starting on any host, even if the source is put back.
func (s *Service) mark(ctx context.Context, v model.Volume) error {
	if v.HasTag(model.TagSourceChanged) {
		return nil
	}
	return s.Engine.Retag(ctx, activation.Owner{}, v, []string{model.TagSourceChanged}, nil)
}
