package backup

import (
	"cmp"
	"context"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
)

// verifier implements backup.verify.
type verifier struct{ directoryCommand }

func (k verifier) declare() command.Kind {
	return declareDirectory(k.directoryCommand, k.plan, k.job(k.finish))
}

func (k verifier) plan(ctx context.Context, a api.BackupVerifyArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	if a.Remote != "" {
		return k.planRemote(ctx, a)
	}
	if a.Backup != "" && a.Guest != "" {
		resolved, err := backups.Resolve(ctx, k.Deps, backups.Request{Guest: a.Guest, Dir: a.Dir, Backup: a.Backup})
		if err != nil {
			return command.Plan{}, refuse.TimeoutAsRefusal(err)
		}
		a.Dir = resolved.Dir
		a.Backup = resolved.Backup
	}
	searched, err := backups.Search(ctx, k.Deps, a.Dir, a.Guest, a.Backup)
	if err != nil {
		return command.Plan{}, err
	}
	var dirs []string
	for _, found := range searched {
		repos, err := backups.Containing(ctx, found.Backups, a.Backup)
		if err != nil {
			return command.Plan{}, err
		}
		for _, r := range repos {
			dirs = append(dirs, r.Path)
		}
	}
	if len(dirs) == 0 {
		return command.Plan{}, backups.NoBackup(k.Deps, backups.Describe(searched), a.Guest, a.Backup)
	}
	return directoryPlan{Dirs: dirs, Step: step.VerifyBackupsStep(dirs, a.Backup, a.Bandwidth)}.encode(a.Dir, a.Guest)
}

// planRemote selects the current files, so that it also finds those that were hidden in a versioned bucket.
func (k verifier) planRemote(ctx context.Context, a api.BackupVerifyArgs) (command.Plan, error) {
	remote, err := backups.OpenRemote(ctx, k.Deps, a.Dir, a.FromRemote)
	if err != nil {
		return command.Plan{}, err
	}
	a.Backup, err = backups.RemoteID(ctx, k.Deps, remote, backups.Request{Guest: a.Guest, Backup: a.Backup})
	if err != nil {
		return command.Plan{}, err
	}
	remote.Bandwidth = a.Bandwidth
	verify := step.VerifyCopies{Remote: remote, Guest: backups.Selection(ctx, k.Deps, a.Guest), ID: a.Backup}

	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "backups that have vanished are not noticed: %v", err)
	}
	verify.Identity = backupstore.IdentityOf(stored, remote.Path)
	verify.Expected = stored.CopiedTo(remote.Path)
	maps.DeleteFunc(verify.Expected, func(uuid, id string) bool {
		otherGuest := a.Guest != "" && uuid != cmp.Or(verify.Guest.UUID, a.Guest)
		otherBackup := a.Backup != "" && id != a.Backup
		return otherGuest || otherBackup
	})

	return directoryPlan{Remote: remote.Path, Step: verify.Step()}.encode(remote.Path, a.Guest)
}

func (k verifier) finish(ctx context.Context, r *directoryRun) error {
	var result step.CopyReport
	failure, err := backups.JobResult(ctx, k.Deps, r.Command, r.Status, &result)
	k.reportCopies(ctx, r.Plan.Remote, result)
	k.reportDamage(ctx, r.Plan, failure != nil)
	if err != nil {
		return err
	}
	if failure != nil {
		return kind.Failed("verification failed: %v", failure)
	}
	r.SetResult(result.BackupVerifyResult)
	return kind.DoneWith(api.Textf("all checksums match"), api.Textf("backups verified: %d", result.Verified))
}

// reportCopies records the intact copies, and has the policies replace the damaged ones.
func (k verifier) reportCopies(ctx context.Context, remote string, report step.CopyReport) {
	if report.Note != "" {
		api.Warn(ctx, api.WarnOther, "", "%s", report.Note)
	}
	if len(report.Damaged)+len(report.Intact) == 0 && report.Absent == "" {
		return
	}
	backups.UpdateKnownGuests(ctx, k.Deps, func(d policy.Document) (changed bool) {
		for uuid := range d.Guests {
			changed = k.recordCopy(d, uuid, remote, report) || changed
		}
		return changed
	})
}

// recordCopy stores what a report says about a guest, and tells whether it says anything.
func (k verifier) recordCopy(d policy.Document, uuid, remote string, report step.CopyReport) bool {
	text, isDamaged := report.Damage(uuid)
	damage := policy.CopyDamage{Text: text, Found: k.Now().UTC(), Unmarked: report.Unmarked, Unconfirmed: report.Unrecognized != ""}
	switch {
	case isDamaged:
		d.SetCopyDamage(uuid, remote, damage)
	case report.IsIntact(uuid):
		d.SetCopyVerified(uuid, remote, k.Now().UTC())
	case report.Absent == uuid && d.KnowsCopy(uuid, remote):
		damage.Text = remote + " no longer has any backup of the guest"
		d.SetCopyDamage(uuid, remote, damage)
	default:
		return false
	}
	return true
}
