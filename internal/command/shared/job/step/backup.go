package step

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/libvirt/rpc"
)

// Lines that the backup step prints.
const (
	FrozenWord  = "frozen"  // the guest's file systems were frozen before the backup started
	ThawedWord  = "thawed"  // they are no longer frozen
	ExpiredWord = "expired" // they may have been thawed before the backup had started
	FailedWord  = "failed"  // the step has given up and released the guest, but a hung file system may keep it from exiting
)

const (
	callTimeout    = rpc.FreezeTimeout
	freezeLimit    = 30 * time.Second
	pollInterval   = time.Second
	shortestPoll   = 20 * time.Millisecond
	thawAttempts   = 5
	maxFailedPolls = 300 // consecutive; allows for a restart of libvirtd
)

// Libvirt is the part of rpc.Virt that a backup uses.
type Libvirt interface {
	diskbackup.Libvirt
	Freeze(ctx context.Context, uuid string) error
	Thaw(ctx context.Context, uuid string) error
	BeginBackup(ctx context.Context, uuid, doc string) error
	JobStats(ctx context.Context, uuid string) (rpc.Job, error)
	CompletedJob(ctx context.Context, uuid string) (rpc.Job, error)
	AbortJob(ctx context.Context, uuid string) error
	TryBoot(ctx context.Context, xml string, timeout time.Duration) (rpc.Boot, error)
}

type backup struct {
	UUID   string `json:"uuid"`
	XML    string `json:"xml"`
	Freeze bool   `json:"freeze"`

	frozen, needsThaw bool
	aborted           bool // by this step
}

// BackupStep returns a step that starts a push backup of a running guest and waits for it. With freeze, the guest
// agent freezes the file systems while the backup starts. The step succeeds only if libvirt reports the backup as
// completed. A stop signal aborts the backup.
func BackupStep(uuid, doc string, freeze bool) []string {
	return commandLine("backup", &backup{UUID: uuid, XML: doc, Freeze: freeze})
}

func (b *backup) run(ctx context.Context, h Host) error {
	if err := b.start(ctx, h); err != nil {
		return err
	}
	if err := b.wait(ctx, h); err != nil {
		return err
	}
	return b.result(ctx, h)
}

// start begins the backup with the file systems frozen. They are thawed after freezeLimit even if libvirt is still busy.
func (b *backup) start(ctx context.Context, h Host) (err error) {
	if b.Freeze && ctx.Err() == nil {
		b.needsThaw = true // even a failed request may have frozen some file systems
		if err := b.call(ctx, h.Libvirt.Freeze); err != nil {
			h.log(err)
		} else {
			b.frozen = true
			h.report(FrozenWord)
		}
	}
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		err = b.begin(ctx, h)
	}()
	select {
	case <-begun:
	case <-time.After(freezeLimit):
		b.expire(h)
	}
	thawErr := b.thaw(ctx, h)
	for n := 1; thawErr != nil && n < thawAttempts; n++ {
		h.Sleep(context.WithoutCancel(ctx), pollInterval)
		thawErr = b.thaw(ctx, h)
	}
	if thawErr != nil {
		h.log(fmt.Errorf("%w; run %s", thawErr, api.Advise("virsh domfsthaw %s", b.UUID)))
	}
	<-begun
	return err
}

// begin has no deadline until the step is stopped, because libvirt may still start a backup whose call was abandoned.
func (b *backup) begin(ctx context.Context, h Host) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(callTimeout, cancel) })()
	return h.Libvirt.BeginBackup(callCtx, b.UUID, b.XML)
}

func (b *backup) thaw(ctx context.Context, h Host) error {
	if !b.needsThaw {
		return nil
	}
	err := b.call(ctx, h.Libvirt.Thaw)
	if !rpc.IsThawed(err) {
		return err
	}
	if err != nil {
		b.expire(h)
	}
	b.needsThaw = false
	h.report(ThawedWord)
	return nil
}

// expire records that a freeze has not lasted until the start of the backup.
func (b *backup) expire(h Host) {
	if b.frozen {
		b.frozen = false
		h.report(ExpiredWord)
	}
}

// wasFrozen reports whether the thaw has confirmed that the backup started with the file systems frozen.
func (b *backup) wasFrozen() bool { return b.frozen && !b.needsThaw }

// wait polls until the backup has ended, even if the step is stopped.
func (b *backup) wait(ctx context.Context, h Host) error {
	for failures, waited := 0, time.Duration(0); ; {
		job, err := b.query(ctx, h.Libvirt.JobStats)
		switch {
		case err == nil && !job.Backup:
			return ctx.Err()
		case err == nil:
			failures = 0
			if ctx.Err() == nil {
				break
			}
			b.aborted = true
			if err := b.call(ctx, h.Libvirt.AbortJob); err != nil {
				h.log(err)
			}
		case rpc.NotRunning(err):
			return errors.New("the guest stopped before the backup completed")
		default:
			if failures++; failures > maxFailedPolls {
				return err
			}
		}
		_ = b.thaw(ctx, h)                                //nolint:errcheck // run has logged the failure
		pause := min(shortestPoll+waited/4, pollInterval) // an increment often takes a fraction of a second
		h.Sleep(context.WithoutCancel(ctx), pause)
		waited += pause
	}
}

func (b *backup) result(ctx context.Context, h Host) error {
	job, err := b.query(ctx, h.Libvirt.CompletedJob)
	switch {
	case err != nil:
		return err
	case !job.Backup:
		return errors.New("libvirt no longer has the result of the backup; repeat the command")
	case !job.Completed:
		return fmt.Errorf("the backup failed: %s", cmp.Or(job.Error, "it was aborted, or libvirt gave no reason"))
	}
	return nil
}

// call makes a libvirt call that a stop signal does not interrupt.
func (b *backup) call(ctx context.Context, do func(context.Context, string) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	return do(ctx, b.UUID)
}

// query is like call, for job statistics.
func (b *backup) query(ctx context.Context, do func(context.Context, string) (rpc.Job, error)) (rpc.Job, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	return do(ctx, b.UUID)
}
