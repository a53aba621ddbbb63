package backfill

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/running"
)

const (
	shortestPause = 5 * poll
	longestPause  = 15 * time.Minute
)

// progress is that of one guest, whose disks are copied one after the other.
type progress struct {
	busy     bool
	verified string // ID of the backup
	failure  error
	pause    time.Duration
	retryAt  time.Duration // uptime
}

func (s *Service) startCopy(ctx context.Context, g *progress, v model.Volume) {
	g.busy = true
	s.workers.Go(func() {
		err := s.copy(ctx, g, v)
		s.lock()
		defer s.unlock()
		g.busy = false
		g.failure = err
		if api.KindOf(err) == api.KindInUse { // by another command, such as the start or the copy of an earlier daemon
			g.failure = nil
			g.retryAt = s.Uptime() + shortestPause
		} else if err != nil {
			g.pause = min(max(2*g.pause, shortestPause), longestPause)
			g.retryAt = s.Uptime() + g.pause
		}
	})
}

func (s *Service) copy(ctx context.Context, g *progress, v model.Volume) error {
	if !v.Importing() {
		if err := s.verifyBackup(ctx, g, v); err != nil {
			return err
		}
	}
	// The guest may have stopped during the verification.
	user, err := s.Disks.UserOf(v)
	if user == nil {
		return err
	}
	before, err := s.Local.Active(user.Guest)
	if err != nil {
		return err
	}

	err = s.run(ctx, v, api.KindVolumeFlatten, api.FlattenArgs{Volume: v.Name()})
	if err != nil && s.hasEnded(before) { // as in a reboot; the copy resumes as soon as the guest runs
		return nil
	}
	return err
}

// hasEnded reports whether the QEMU process of a guest is known to have ended.
func (s *Service) hasEnded(g running.Guest) bool {
	now, err := s.Guests.Observe()
	return err == nil && (now.Liveness(g.UUID, g.Name) == running.Gone || now.ByUUID[g.UUID].PID != g.PID)
}

// verifyBackup precedes the copy: afterwards, nothing would show that the guest has damaged data.
func (s *Service) verifyBackup(ctx context.Context, g *progress, v model.Volume) error {
	image, err := s.StoredBacking(ctx, v)
	if err != nil {
		return err
	}
	id := backupdir.RestoredID(v, image)
	if id == "" || id == g.verified {
		return nil
	}

	dir := filepath.Dir(image)
	args := api.BackupVerifyArgs{Dir: filepath.Dir(dir), Guest: filepath.Base(dir), Backup: id, Bandwidth: v.RestoringRate()}
	if err := s.run(ctx, v, api.KindBackupVerify, args); err != nil {
		return err
	}
	g.verified = id
	return nil
}

// run runs a command on this host. Its warnings become events.
func (s *Service) run(ctx context.Context, v model.Volume, kind string, args any) error {
	purpose := command.BackfillPurpose(v)
	ctx = api.WithWarnings(ctx, func(w api.Warning) { s.Health.Event(api.EventGuest, "", purpose+": warning: "+w.Message) })
	children := command.Children{Commands: s.Commands(), Cause: command.BackfillCause(v)}

	child, err := children.Ensure(ctx, topic+rand.Text(), command.NewRequest(kind, s.Host, args))
	for err == nil && child.Status == command.ChildRunning {
		child, err = children.Await(ctx, child, time.Hour)
	}
	if err != nil {
		return fmt.Errorf("%s on %s: %w", kind, s.Host, err)
	}
	if child.Status == command.ChildFailed && child.Cancelled == command.BackfillGivesWay {
		return refuse.InUse("%s", child.Text())
	}
	if child.Status != command.ChildDone {
		return fmt.Errorf("command %d on %s: %s", child.ID, s.Host, child.Result())
	}
	return nil
}
