package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// cancelRetry is the minimum interval between two attempts to cancel a job.
const cancelRetry = time.Second

// cancelJob raises an alarm for a job that writes a volume without exclusive access, and cancels the job in the
// background: libvirt may be blocked by a hook that is waiting for the current pass.
func (jg *JobGuard) cancelJob(ctx context.Context, g running.Guest, job domain.Job, volume string, cause error) {
	running := jg.jobRunning(g.UUID, job)
	if !running && (job.Type == domain.JobBackup || job.Type == "copy") {
		return // the target may have been released or removed since the job ended
	}
	reason := api.OneLine(cause.Error())
	summary := fmt.Sprintf("the %s of guest %s wrote to %s without exclusive access: %s", job, message.Quote(g.Name), volume, reason)
	topic := "job " + g.UUID + " " + volume
	report := func(outcome string) {
		about := alarm.About{Guest: g.Name, UUID: g.UUID, Volume: volume, Name: fmt.Sprint(job), Detail: reason + "; " + outcome}
		jg.Health.Set(topic, alarm.UnsafeJob.Raise(about))
	}
	if jg.jobs.raise(topic, jg.Now()) {
		jg.Health.Event(api.EventUnsafeJob, volume, summary)
		if !running {
			report("the job ended before it could be cancelled")
		}
	}
	if !running {
		return
	}
	if job.Disk == "" {
		report("libvirt cannot cancel a job that has no disk, so stop the guest if the job continues")
		return
	}
	report("cancellation was requested")
	done := jg.jobs.beginCancel(guestJob{g.UUID, job})
	jg.background.Go(func() {
		ctx := jg.Branch(ctx, "cancels a job of "+g.UUID)
		if err := jg.abortBlockJob(ctx, g, job, summary); err != nil {
			report(fmt.Sprintf("cancelling the job failed (%v)", err))
		} else {
			report("the job was cancelled")
		}
		_ = jg.Sleep(ctx, cancelRetry) //nolint:errcheck // fails only at shutdown
		done()
		jg.Signals.Kick()
	})
}

// jobRunning rereads the guest's status file. If that fails, the job is assumed to be running.
func (jg *JobGuard) jobRunning(uuid string, job domain.Job) bool {
	snap, err := jg.Guests.Observe()
	if err != nil {
		return true
	}
	if snap.Liveness(uuid, "") == running.Gone {
		return false
	}
	doc, err := jg.Tracker.ReadStatus(snap.ByUUID[uuid])
	return err != nil || slices.ContainsFunc(doc.Domain.Disks, func(d domain.Disk) bool { return d.Job == job })
}

// abortBlockJob cancels a job through libvirt. A journal failure does not prevent the cancellation.
func (jg *JobGuard) abortBlockJob(ctx context.Context, g running.Guest, job domain.Job, cause string) error {
	argv := []string{"virDomainBlockJobAbort", g.Name, job.Disk}
	abort := func() error { return jg.AbortBlockJob(ctx, g.UUID, job.Disk) }
	if job.Type == domain.JobBackup {
		argv = []string{"virDomainAbortJob", g.Name}
		abort = func() error { return jg.AbortJob(ctx, g.UUID) }
	}
	id, journalErr := jg.Executor.OpenRow(ctx, journal.Intent{Kind: "abort", Argv: argv, Cause: cause, BootID: jg.BootID}, journal.HoldChange{})
	err := abort()
	if journalErr == nil {
		defer jg.Executor.CloseRow(id)
		journalErr = jg.Journal.Finish(ctx, id, executor.AbortResult(err), journal.HoldChange{})
	}
	if journalErr != nil {
		jg.Log.Error("cannot record the cancellation of a job", "guest", g.Name, "err", errors.Join(journalErr, err))
	}
	return err
}

// Wait waits for the cancellations in progress.
func (jg *JobGuard) Wait() { jg.background.Wait() }
