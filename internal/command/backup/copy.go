package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
)

// copier implements backup.copy.
type copier struct{ directoryCommand }

func (k copier) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.BackupCopyArgs, directoryPlan]{
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Always(kind.Job(k.Jobs, k.startUpload, k.finish)),
		Judge:   k.judge,
	})
}

func (k copier) plan(ctx context.Context, a api.BackupCopyArgs) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	remote, err := k.Remotes().Open(ctx, a.Remote)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.Remotes().CheckMounted(ctx, remote.Path); err != nil {
		return command.Plan{}, err
	}
	remote.Bandwidth = a.Bandwidth

	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	a.Dir, err = backups.Directory(ctx, k.Deps, cmp.Or(a.Dir, copiedDir(stored, a.Guest, remote.Path)), a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	guest, repo, err := backups.Locate(ctx, k.Deps, a.Dir, a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	if repo.UUID == "" {
		return command.Plan{}, refuse.BadRequest("%s has no readable backup; see %s", repo.Path, api.Advise("virtlvm backup list"))
	}

	settings := offsite.Settings{Remote: remote, UUID: repo.UUID, Since: k.Now(), NewChain: a.NewChain}
	if guest.UUID == repo.UUID {
		settings.Disks = guest.Disks
	}
	settings.Recovered = k.mayBeRecovered(ctx, a.Guest, settings.Disks)

	usedByPolicy := applyPolicies(&settings, stored, repo)
	k.spareByClock(ctx, &settings)
	if !a.Unencrypted {
		if err := k.checkEncrypted(remote.Path, stored, settings.Copying); err != nil {
			return command.Plan{}, err
		}
	}
	if !usedByPolicy { // otherwise 'backup policy set' has warned
		k.Remotes().WarnUnencrypted(ctx, remote.Path)
	}
	settings.ChainDays = cmp.Or(settings.ChainDays, api.DefaultChainDays)

	upload := &step.CopyBackups{Dir: repo.Path, Settings: settings}
	p := directoryPlan{Dirs: []string{repo.Path}, UUID: repo.UUID, Remote: remote.Path, Copy: upload, guest: a.Guest}
	return p.encode(a.Dir, a.Guest)
}

// spareByClock lets no chain expire while the clocks disagree: a backup with a wrong date would take the place of a real one.
func (k copier) spareByClock(ctx context.Context, settings *offsite.Settings) {
	if len(settings.Keep) == 0 {
		return
	}
	if _, err := k.Clock.Read(ctx); err != nil {
		api.Warn(ctx, api.WarnOther, "", "%v", err)
		settings.Keep = nil
	}
}

// copiedDir returns the directory from which the policies copy a guest to a remote, or "" unless there is exactly one.
func copiedDir(stored policy.Document, guest, remote string) string {
	var dirs []string
	for name, p := range stored.Policies {
		if p.CopyTo == remote && stored.Selects(name, guest) {
			dirs = append(dirs, p.Dir)
		}
	}
	if len(api.SortedSet(dirs)) != 1 {
		return ""
	}
	return dirs[0]
}

// checkEncrypted refuses an upload in clear text, unless one of the policies that copy the guest there was set up for that.
func (k copier) checkEncrypted(remote string, stored policy.Document, copying []string) error {
	exposes, err := k.Remotes().Exposes(remote)
	if err != nil || !exposes {
		return err
	}
	if len(copying) == 0 {
		return backupstore.InClear(remote, "add --unencrypted")
	}
	if slices.ContainsFunc(copying, func(name string) bool { return !stored.Policies[name].CopyPrivate }) {
		return nil
	}
	advice := api.Advise("virtlvm backup policy set %s --copy-to %s --unencrypted", copying[0], remote)
	return backupstore.InClear(remote, fmt.Sprintf("run %s", advice))
}

// mayBeRecovered reports whether a restore has brought a guest with these disks to a cluster that lacked it. If that cannot be
// determined, it warns and assumes so.
func (k copier) mayBeRecovered(ctx context.Context, guest string, disks []string) bool {
	origin, err := backups.OriginOf(ctx, k.Deps, disks)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "it is unknown whether a restore has brought guest %s here: %v", guest, err)
		return true
	}
	return origin.Recovered
}

// applyPolicies completes the settings of an upload from the guest's policies, and reports whether any of them uses the remote.
// If none does, the settings stay as they are. The backups of the directory's other policies are uploaded too, and then follow
// their own rules.
func applyPolicies(settings *offsite.Settings, stored policy.Document, repo backupdir.Owned) bool {
	var keep []backupdir.Rules
	usesRemote := false

	runs := stored.Tracked(repo.UUID, repo.Guest).Runs
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		p := stored.Policies[name]
		if p.CopyTo != settings.Remote.Path {
			prunesDirectory := p.Dir == filepath.Dir(repo.Path) && p.Retention != (api.Retention{})
			if prunesDirectory {
				keep = append(keep, rulesOf(p))
			}
			continue
		}

		usesRemote = true
		settings.Copying = append(settings.Copying, name)
		keep = append(keep, rulesOf(p))
		settings.ChainDays = max(settings.ChainDays, p.ChainDays)
		if p.CopySince.Before(settings.Since) {
			settings.Since = p.CopySince
		}
		if id := runs[name].Copied; id != "" {
			settings.Copied = append(settings.Copied, id)
		}
	}

	if usesRemote {
		settings.Keep = keep
	}
	return usesRemote
}

// startUpload adds the identity of the remote to the planned upload.
func (k copier) startUpload(ctx context.Context, r *directoryRun) error {
	upload := r.Plan.Copy
	if upload == nil { // the plan has the complete step
		return k.start(ctx, r)
	}

	identity, err := k.BackupStore().IdentifyRemote(ctx, r.Key, r.Plan.Remote)
	if err != nil {
		return err
	}
	upload.Identity = identity
	if err := k.respectAliases(ctx, &upload.Settings); err != nil {
		return err
	}

	r.Plan.Step = upload.Step()
	return k.start(ctx, r)
}

// respectAliases adds the rules of the policies that reach the same remote by another path. Their chains belong to this
// cluster too, and would otherwise expire by the wrong rules.
func (k copier) respectAliases(ctx context.Context, settings *offsite.Settings) error {
	if len(settings.Keep) == 0 { // nothing expires
		return nil
	}
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}

	identifiesRemote := func(id string) bool { return slices.Contains(settings.IDs, id) }
	for _, name := range slices.Sorted(maps.Keys(stored.Guests[settings.UUID].Runs)) {
		p := stored.Policies[name]
		sameRemote := slices.ContainsFunc(stored.Remotes[p.CopyTo].IDs, identifiesRemote)
		if sameRemote && p.CopyTo != settings.Remote.Path {
			api.Warn(ctx, api.WarnOther, "", "policy %s copies the guest to the same remote as %s, which costs full uploads; "+
				"give one policy another path in the remote", name, p.CopyTo)
			settings.Copying = append(settings.Copying, name)
			settings.Keep = append(settings.Keep, rulesOf(p))
		}
	}
	return nil
}

func rulesOf(p api.BackupPolicy) backupdir.Rules {
	return backupdir.Rules{Retention: p.Retention, TimeZone: p.TimeZone, Policy: p.Name, Since: p.Created}
}

func (k copier) finish(ctx context.Context, r *directoryRun) error {
	p := r.Plan
	var result api.BackupCopyResult
	failure, err := backups.JobResult(ctx, k.Deps, r.Command, r.Status, &result)

	if result.Damage != "" { // a job that has failed reports it too
		api.Warn(ctx, api.WarnProtection, "", "%s", result.Damage)
		damage := policy.CopyDamage{Text: result.Damage, Found: k.Now().UTC(), Replaced: failure == nil}
		backups.UpdateStatus(ctx, k.Deps, r.Command, func(d policy.Document) { d.SetCopyDamage(p.UUID, p.Remote, damage) })
	}
	k.reportDamage(ctx, p, true) // an upload skips the damaged backups before the latest
	if err != nil {
		return err
	}
	if failure != nil {
		return kind.Failed("the copy is incomplete: %v", failure)
	}

	k.recordUpload(ctx, r, result.Latest)
	if result.Expired > 0 {
		r.Note("expired chains removed: %d", result.Expired)
	}
	for _, note := range result.Notes {
		r.Note("%s", note)
	}
	r.SetResult(result)
	return kind.DoneWith(
		api.Textf("%s has backup %s", p.Remote, result.Latest),
		api.Textf("backups uploaded: %d (%s)", len(result.Copied), api.FormatSize(result.Bytes)))
}

// copiesOf returns the off-site copies for which the backups in a guest's directory must wait.
func copiesOf(stored policy.Document, repo backupdir.Owned) []backupdir.Copy {
	var copies []backupdir.Copy
	for _, name := range slices.Sorted(maps.Keys(stored.Tracked(repo.UUID, repo.Guest).Runs)) {
		p := stored.Policies[name]
		if p.CopyTo != "" && p.Dir == filepath.Dir(repo.Path) {
			copies = append(copies, backupdir.Copy{Remote: p.CopyTo, Since: p.CopySince})
		}
	}
	return copies
}
