package create

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/scratchlv"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/running"
)

func (k backupCreate) finish(ctx context.Context, r *run) error {
	report, err := k.jobResult(ctx, r.Key)
	if err != nil {
		return err
	}
	if err := k.restoreGuest(ctx, r, report); err != nil {
		return err
	}
	if err := r.Release(ctx); err != nil { // before waiting for a file server
		return err
	}
	return k.conclude(ctx, r, report)
}

// jobResult does not wait for the end of a job that has printed its failure.
func (k backupCreate) jobResult(ctx context.Context, key string) (job.Report, error) {
	report, err := jobrun.Result(ctx, k.Jobs, key)
	hasGivenUp := report.State == job.Running && livecopy.Printed(k.Jobs, key, step.FailedWord)
	if !hasGivenUp {
		return report, err
	}
	report.State = job.Exited
	report.Code = 1
	report.Ended = k.Now()
	return report, nil
}

// restoreGuest undoes what the backup has done to a running guest.
func (k backupCreate) restoreGuest(ctx context.Context, r *run, report job.Report) error {
	p := r.Plan
	if p.Agent {
		stillFrozen, err := livecopy.Thaw(ctx, k.Deps, r.Command, report, p.UUID, p.Guest)
		if err != nil {
			return err
		}
		r.Note("%s", stillFrozen)
	}
	if !p.Running {
		return nil
	}
	if p.Push || jobrun.MayHaveWritten(report) { // for a push, start defines checkpoints
		if err := k.releaseGuest(ctx, r.Key, p); err != nil {
			return err
		}
	}
	return k.Scratch().RemoveScratch(ctx, r.Owner())
}

// conclude takes the outcome from the manifest, and removes the files of a backup that has none.
func (k backupCreate) conclude(daemon context.Context, r *run, report job.Report) error {
	p := r.Plan
	ctx := daemon
	if r.Cancelled != "" && !report.OK() { // a guest may be waiting for the end of the command
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(daemon, 15*time.Second)
		defer cancel()
	}

	m, err := k.manifest(ctx, p)
	switch {
	case err == nil:
		k.remember(ctx, p)
		backups.CancelDeletion(ctx, k.Deps, p.UUID)
		backups.Review(ctx, k.Deps, p.Path)
		if err := k.reportMissed(ctx, r, m); err != nil {
			return err
		}
		return k.done(r, m)
	case daemon.Err() != nil:
		return err
	case report.OK() && kind.IsOutcomeOpen(ctx, err): // the backup exists, so not even a cancellation fails the command
		return err
	case report.OK():
		return kind.Failed("cannot read the new backup of guest %s: %v", p.Guest, err)
	}

	reason := jobrun.FailureReason(k.Jobs, r.Command, report, r.Status.StartErr)
	failed := kind.Failed("cannot back up guest %s to %s: %s", p.Guest, p.Dir, reason)
	if err := k.repo(p).Abort(ctx, p.ID); err != nil {
		return kind.WithNotes(failed, api.Textf("incomplete files of backup %s may remain: %v", p.ID, err))
	}
	return failed
}

// remember lets listings find a backup that belongs to no policy.
func (k backupCreate) remember(ctx context.Context, p createPlan) {
	if p.Scheduled != nil || p.Operator.Policy != "" || strings.HasPrefix(p.Guest, api.SelftestGuestPrefix) {
		return
	}
	tolerate.Warn(ctx, "record the backup directory", k.RecentBackupDirs().Add(filepath.Dir(p.Path)))
}

// releaseGuest aborts the libvirt job that a killed step has left behind, and deletes the checkpoint metadata.
func (k backupCreate) releaseGuest(ctx context.Context, key string, p createPlan) error {
	snap, err := k.Guests.Observe()
	if err != nil {
		return err
	}
	g := snap.ByUUID[p.UUID]
	hasBackupJob := g.Alive != running.Gone && g.Job.Async == "backup"
	if hasBackupJob && bytes.Contains(g.XML, []byte(scratchlv.Prefix(key))) {
		return cmp.Or(k.Virt.AbortJob(ctx, p.UUID), refuse.Undetermined("the backup job of guest %s is being aborted", p.Guest))
	}
	livecopy.Resume(ctx, k.Deps, p.UUID, p.Guest)
	err = k.Virt.ForgetCheckpoints(ctx, p.UUID, storage.BitmapPrefix)
	if err == nil || kind.IsTransient(ctx, err) {
		return err
	}
	if api.KindOf(err) != api.KindNotFound {
		k.Log.Warn("checkpoint metadata remains until the next backup", "guest", p.Guest, "err", err)
	}
	return nil
}

func (k backupCreate) done(r *run, m backupdir.Manifest) error {
	p := r.Plan
	b := k.repo(p).View(m)
	r.SetResult(b)
	if m.ID != p.ID {
		return kind.Done("%s had already created backup %s of guest %s for this run", m.Host, m.ID, p.Guest)
	}

	parts := []string{
		fmt.Sprintf("created %s backup %s of guest %s in %s on %s (%s)", b.Type, b.ID, p.Guest, p.Dir, m.Host, api.FormatSize(b.Size)),
	}
	for _, d := range m.Disks {
		if d.Parent == "" && d.Target != p.Seed { // a seed is tiny, and always copied in full
			parts = append(parts, fmt.Sprintf("%s was copied in full because %s", d.Target, d.Reason))
		}
		if p.Compress && d.Encrypted() {
			parts = append(parts, d.Target+" is encrypted, and therefore not compressed")
		}
		if d.Compared() {
			parts = append(parts, describeComparison(d))
		}
	}
	switch {
	case m.Frozen:
		parts = append(parts, "the file systems were frozen")
	case m.Running && m.Settings.NoFreeze:
		parts = append(parts, "freezing is turned off, so the backup is crash-consistent")
	case p.Agent:
		parts = append(parts, "the guest agent could not freeze the file systems, so the backup is crash-consistent")
	case m.Running:
		parts = append(parts, "the guest agent is unavailable, so the backup is crash-consistent")
	}
	if len(b.Omitted) > 0 {
		parts = append(parts, "not included: "+api.ListOmitted(b.Omitted))
	}
	return kind.DoneWith(command.Statements(parts)...)
}

// judge finds the manifest only if the directory is shared.
func (k backupCreate) judge(ctx context.Context, r *run) error {
	m, err := k.manifest(ctx, r.Plan)
	if err != nil {
		return kind.Undecided("%s is unavailable; the backup of guest %s is complete if %s shows it in %s there: "+
			"check that, then run 'virtlvm command resolve ID'", r.Executor, r.Plan.Guest, api.Advise("virtlvm backup list"), r.Plan.Dir)
	}
	return k.done(r, m)
}
