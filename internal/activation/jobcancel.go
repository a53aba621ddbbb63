package activation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
	"virtlvm/internal/store"
)

// cancelRetry is the minimum interval between two attempts to cancel a job.
const cancelRetry = time.Second

// cancelJob raises an alarm for a job that writes a volume without exclusive access, and cancels the job in the
// background: libvirt may be blocked by a hook that is waiting for the current pass.
func (m *Manager) cancelJob(ctx context.Context, g guests.Guest, job domain.Job, volume string, cause error) {
	running := m.jobRunning(g.UUID, job)
	if !running && (job.Type == domain.JobBackup || job.Type == "copy") {
		return // the target may have been released or removed since the job ended
	}
	reason, _, _ := strings.Cut(oneLine(cause.Error()), "; ") // the advice that follows applies to starting a guest
	summary := fmt.Sprintf("the %s of guest %s wrote to %s without exclusive access: %s", job, show(g.Name), volume, reason)
	topic := "job " + g.UUID + " " + volume
	report := func(outcome string) {
		m.problem(topic, fmt.Errorf("ALARM: %s; %s; verify %s and every image that depends on it", summary, outcome, volume))
	}
	if m.blockJobs.raise(topic, m.Now()) {
		m.Event(api.EventUnsafeJob, volume, summary)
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
	done := m.blockJobs.beginCancel(guestJob{g.UUID, job})
	m.asked.Go(func() {
		ctx := m.Branch(ctx, "cancels a job of "+g.UUID)
		if err := m.abortBlockJob(ctx, g, job, summary); err != nil {
			report(fmt.Sprintf("cancelling the job failed (%v)", err))
		} else {
			report("the job was cancelled")
		}
		_ = m.pause(ctx, cancelRetry) // fails only at shutdown
		done()
		m.Kick()
	})
}

// jobRunning rereads the guest's status file. If that fails, the job is assumed to be running.
func (m *Manager) jobRunning(uuid string, job domain.Job) bool {
	snap, err := m.Guests.Observe()
	if err != nil {
		return true
	}
	if snap.Liveness(uuid, "") == guests.Gone {
		return false
	}
	doc, err := m.readStatus(snap.ByUUID[uuid])
	return err != nil || slices.ContainsFunc(doc.domain.Disks, func(d domain.Disk) bool { return d.Job == job })
}

// abortBlockJob cancels a job through libvirt. A journal failure does not prevent the cancellation.
func (m *Manager) abortBlockJob(ctx context.Context, g guests.Guest, job domain.Job, cause string) error {
	argv := []string{"virDomainBlockJobAbort", g.Name, job.Disk}
	abort := func() error { return m.AbortBlockJob(ctx, g.UUID, job.Disk) }
	if job.Type == domain.JobBackup {
		argv = []string{"virDomainAbortJob", g.Name}
		abort = func() error { return m.AbortJob(ctx, g.UUID) }
	}
	id, journalErr := m.beginOwn(ctx, store.Intent{Kind: "abort", Argv: argv, Cause: cause, BootID: m.BootID}, store.HoldChange{})
	err := abort()
	if journalErr == nil {
		defer m.disown(id)
		journalErr = m.Journal.Finish(ctx, id, abortResult(err), store.HoldChange{})
	}
	if journalErr != nil {
		m.Log.Error("cannot journal the cancellation of a job", "guest", g.Name, "err", errors.Join(journalErr, err))
	}
	return err
}

func abortResult(err error) store.Result {
	if err != nil {
		return store.Result{State: model.StateFailed, ExitCode: -1, Error: oneLine(err.Error())}
	}
	return store.Result{State: model.StateCompleted}
}
