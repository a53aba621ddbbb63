package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job/step"
)

// copier implements backup.copy.
type copier struct {
	directoryCommand[api.BackupCopyArgs]
}

func (k copier) Plan(ctx context.Context, a api.BackupCopyArgs) (command.Plan, error) {
	remote, err := k.Remotes().Open(ctx, a.Remote)
	if err := cmp.Or(deps.CheckBandwidth(a.Bandwidth), err); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkMounted(ctx, remote.Path); err != nil {
		return command.Plan{}, err
	}
	_, r, err := locate(ctx, k.Deps, a.Dir, a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	} else if r.UUID == "" {
		return command.Plan{}, deps.BadRequest("%s has no readable backup; see 'virtlvm backup list'", r.Path)
	}
	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	remote.Bandwidth = a.Bandwidth
	s := step.CopyBackups{Dir: r.Path, Settings: offsite.Settings{Remote: remote, UUID: r.UUID, Since: k.Now(), NewChain: a.NewChain}}
	for _, name := range slices.Sorted(maps.Keys(stored.Tracked(r.UUID, r.Guest).Runs)) {
		if p := stored.Policies[name]; p.CopyTo == remote.Path {
			s.Keep, s.ChainDays = append(s.Keep, offsite.Rules{Retention: p.Retention, TimeZone: p.TimeZone}), max(s.ChainDays, p.ChainDays)
			s.Since = slices.MinFunc([]time.Time{s.Since, p.CopySince}, time.Time.Compare)
		}
	}
	if s.ChainDays = cmp.Or(s.ChainDays, api.DefaultChainDays); s.Keep == nil { // 'backup policy set' has warned
		k.Remotes().WarnUnencrypted(ctx, remote.Path)
	}
	return directoryPlan{Dirs: []string{r.Path}, Remote: remote.Path, Step: s.Step()}.encode(a.Dir, a.Guest)
}

// checkMounted keeps the copies for a local path off the root file system while its own is missing.
func (k copier) checkMounted(ctx context.Context, path string) error {
	for ; filepath.IsAbs(path) && path != "/"; path = filepath.Dir(path) {
		resolved, err := k.Files.Resolve(ctx, path)
		if err == nil {
			_, err = k.Files.CheckMounted(ctx, resolved, "")
		}
		if !deps.IsNotFound(err) {
			return deps.Refusal(err)
		}
	}
	return nil
}

func (k copier) Finish(ctx context.Context, c command.Command, p directoryPlan, s command.Status) (command.Verdict, error) {
	var result api.BackupCopyResult
	if failure, err := jobResult(ctx, k.Deps, c, s, &result); failure != "" || err != nil {
		k.reportDamage(ctx, c, p, true)
		return deps.NotDone("the copy is incomplete: %s", failure), err
	}
	v := deps.Done("%s has backup %s; backups uploaded: %d (%s)", p.Remote, result.Latest, len(result.Copied), api.FormatSize(result.Bytes))
	if result.Expired > 0 {
		v.Reason += fmt.Sprint("; expired chains removed: ", result.Expired)
	}
	for _, note := range result.Notes {
		v.Reason += "; " + note
	}
	return deps.WithResult(v, result)
}

// copiesOf returns the off-site copies for which the backups in a guest's directory must wait.
func copiesOf(d policy.Document, r backupdir.Owned) (all []backupdir.Copy) {
	for _, name := range slices.Sorted(maps.Keys(d.Tracked(r.UUID, r.Guest).Runs)) {
		if p := d.Policies[name]; p.CopyTo != "" && p.Dir == filepath.Dir(r.Path) {
			all = append(all, backupdir.Copy{Remote: p.CopyTo, Since: p.CopySince})
		}
	}
	return all
}
