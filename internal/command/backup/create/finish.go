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
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/running"
)

func (k backupCreate) Finish(ctx context.Context, c command.Command, p createPlan, s command.Status) (command.Verdict, error) {
	r, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if r.State == job.Running && livecopy.Printed(k.Jobs, c.Key, step.FailedWord) {
		r.State, r.Code, r.Ended = job.Exited, 1, k.Now()
	} else if err != nil {
		return command.Verdict{}, err
	}
	var frozen string
	if p.Agent {
		frozen, err = livecopy.Thaw(ctx, k.Deps, c, r, p.UUID, p.Guest)
	}
	if err == nil && p.Running && (p.Push || deps.MayHaveWritten(r)) { // for a push, Start defines checkpoints
		err = k.releaseGuest(ctx, c.Key, p)
	}
	if err == nil && p.Running {
		err = k.Scratch().RemoveScratch(ctx, activation.Work{Key: c.Key})
	}
	if err != nil {
		return command.Verdict{}, err
	}
	open, err := deps.ReleaseHolds(ctx, k.Engine, c.Key) // before waiting for a file server
	if err != nil {
		return command.Verdict{}, err
	}
	daemon := ctx
	if c.Cancelled != "" && !r.OK() { // a guest may be waiting for the end of the command
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
	}
	m, err := k.manifest(ctx, p)
	switch {
	case err == nil:
		k.remember(ctx, p)
		backups.Review(ctx, k.Deps, p.Path)
		if err := k.reportMissed(ctx, c, p, m); err != nil {
			return command.Verdict{}, err
		}
		return k.done(p, m, frozen+open)
	case daemon.Err() != nil || r.OK() && deps.OutcomeUnknown(ctx, err):
		return command.Verdict{}, err
	case r.OK():
		return deps.NotDone("cannot read the new backup of guest %s: %v%s", p.Guest, err, frozen+open), nil
	}
	reason := deps.FailureReason(k.Jobs, c, r, s.Began)
	if err := k.repo(p).Abort(ctx, p.ID); err != nil {
		reason += fmt.Sprintf("; incomplete files of backup %s may remain: %v", p.ID, err)
	}
	return deps.NotDone("cannot back up guest %s to %s: %s%s", p.Guest, p.Dir, reason, frozen+open), nil
}

// remember lets listings find a backup that belongs to no policy.
func (k backupCreate) remember(ctx context.Context, p createPlan) {
	if p.Scheduled != nil || strings.HasPrefix(p.Guest, api.SelftestGuestPrefix) {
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
	if g := snap.ByUUID[p.UUID]; g.Alive != running.Gone && g.Job.Async == "backup" && bytes.Contains(g.XML, []byte(deps.ScratchPrefix(key))) {
		return cmp.Or(k.Virt.AbortJob(ctx, p.UUID), deps.Undetermined("the backup job of guest %s is being aborted", p.Guest))
	}
	livecopy.Resume(ctx, k.Deps, p.UUID, p.Guest)
	err = k.Virt.ForgetCheckpoints(ctx, p.UUID, storage.BitmapPrefix)
	if err == nil || deps.Retryable(ctx, err) {
		return err
	}
	if api.KindOf(err) != api.KindNotFound {
		k.Log.Warn("checkpoint metadata remains until the next backup", "guest", p.Guest, "err", err)
	}
	return nil
}

func (k backupCreate) done(p createPlan, m backupdir.Manifest, note string) (command.Verdict, error) {
	b := k.repo(p).View(m)
	parts := []string{
		fmt.Sprintf("created %s backup %s of guest %s in %s on %s (%s)", b.Type, b.ID, p.Guest, p.Dir, m.Host, api.FormatSize(b.Size)),
	}
	if m.ID != p.ID {
		return deps.WithResult(deps.Done("%s had already created backup %s of guest %s for this run%s", m.Host, m.ID, p.Guest, note), b)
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
	return deps.WithResult(deps.Done("%s%s", strings.Join(parts, "; "), note), b)
}

// Investigate implements deps.Command. The manifest is visible here only if the directory is shared.
func (k backupCreate) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p createPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.BackupCreateArgs); err != nil {
		return command.Verdict{}, err
	}
	if m, err := k.manifest(ctx, p); err == nil {
		return k.done(p, m, "")
	}
	return deps.NotYet("%s is unavailable; the backup of guest %s is complete if 'virtlvm backup list' shows it in %s there: "+
		"check that, then run 'virtlvm command resolve ID'",
		c.Executor, p.Guest, p.Dir), nil
}

func (k backupCreate) Result(ctx context.Context, _ command.Command, p createPlan) any {
	if m, err := k.manifest(ctx, p); err == nil {
		return k.repo(p).View(m)
	}
	return api.Backup{ID: p.ID, Guest: p.Guest}
}
