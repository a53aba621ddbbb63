package guestdisk

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/running"
)

// Gate keeps a paused guest from being resumed, also while the daemon is down.
type Gate interface {
	BarResume(uuid, reason string) error
	AllowResume(uuid string) error
}

var whileSwitching = fmt.Sprintf("cannot resume the guest while a command switches its disks, because a host failure would lose its "+
	"writes; make sure that virtlvmd is running, and see %s", api.Advise("virtlvm command list"))

// Switch moves a running guest to the targets of its synchronized block jobs. The guest is paused from before the first
// pivot until the result is on the shared storage. If this host fails before that, the old disks have all writes, and
// afterwards the new ones. No LVM command runs during the pause.
type Switch struct {
	Virt interface {
		Pivot(ctx context.Context, uuid, target string) error
		SetPaused(ctx context.Context, uuid string, paused bool) error
	}
	Gate   Gate
	Guests lookup.Guests
	Log    *slog.Logger

	UUID string
	// Paused points into the state that Save writes to the guest's record. Without a record it is nil.
	Paused *bool
	Save   func(context.Context) error
}

// Run pivots the disks, calls commit and resumes the guest. commit records which disks have switched, also after a refused
// pivot. Run must be repeated after an error, with the disks that still have a job, or be followed by Resume.
func (s Switch) Run(ctx context.Context, targets []string, commit func(context.Context) error) error {
	began := time.Now()
	if err := s.pause(ctx, targets); err != nil {
		return err
	}
	var refused error
	for _, target := range targets {
		refused = s.Virt.Pivot(ctx, s.UUID, target)
		if refused != nil {
			break
		}
	}
	if kind.IsTransient(ctx, refused) { // it may still take effect
		return refused
	}
	if err := commit(ctx); err != nil {
		return cmp.Or(refused, err)
	}
	if err := cmp.Or(s.Resume(ctx), refused); err != nil {
		return err
	}
	if len(targets) > 0 {
		s.Log.Info("switched disks", "guest", s.UUID, "disks", targets, "pause", time.Since(began))
	}
	return nil
}

func (s Switch) pause(ctx context.Context, targets []string) error {
	if s.Paused == nil || len(targets) == 0 {
		return nil
	}
	// The bar also applies to a guest that somebody else has paused.
	if err := s.Gate.BarResume(s.UUID, whileSwitching); err != nil {
		return err
	}
	now, err := s.Guests.Observe()
	if err != nil || now.ByUUID[s.UUID].State != StateRunning {
		return err
	}
	*s.Paused = true
	if err := s.Save(ctx); err != nil {
		return err
	}
	return s.Virt.SetPaused(ctx, s.UUID, true)
}

// Resume allows resumes again, and ends the pause if Run has begun it.
func (s Switch) Resume(ctx context.Context) error {
	if err := s.Gate.AllowResume(s.UUID); err != nil {
		return refuse.Undetermined("%v", err)
	}
	if s.Paused == nil || !*s.Paused {
		return nil
	}
	now, err := s.Guests.Observe()
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if now.Liveness(s.UUID, "") != running.Gone {
		if err := s.Virt.SetPaused(ctx, s.UUID, false); err != nil {
			return refuse.Undetermined("%v", err)
		}
	}
	*s.Paused = false
	return s.Save(ctx)
}
