package backup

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
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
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
	if err := k.Remotes().CheckMounted(ctx, remote.Path); err != nil {
		return command.Plan{}, err
	}
	all, r, err := backups.Locate(ctx, k.Deps, a.Dir, a.Guest, "")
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
	if all.UUID == r.UUID {
		s.Disks = all.Disks
	}
	origin, err := backups.OriginOf(ctx, k.Deps, s.Disks)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "it is unknown whether a restore has brought guest %s here: %v", a.Guest, err)
	}
	s.Recovered = origin.Recovered || err != nil
	if !applyPolicies(&s.Settings, stored, r) { // otherwise 'backup policy set' has warned
		k.Remotes().WarnUnencrypted(ctx, remote.Path)
	}
	s.ChainDays = cmp.Or(s.ChainDays, api.DefaultChainDays)
	return directoryPlan{Dirs: []string{r.Path}, UUID: r.UUID, Remote: remote.Path, Copy: &s}.encode(a.Dir, a.Guest)
}

// applyPolicies reports whether any policy of a guest uses the remote. The backups of the directory's other policies are
// uploaded too, and then follow their own rules.
func applyPolicies(s *offsite.Settings, stored policy.Document, r backupdir.Owned) (used bool) {
	var keep []backupdir.Rules
	runs := stored.Tracked(r.UUID, r.Guest).Runs
	for _, name := range slices.Sorted(maps.Keys(runs)) {
		p := stored.Policies[name]
		copies := p.CopyTo == s.Remote.Path
		if copies || p.Dir == filepath.Dir(r.Path) && p.Retention != (api.Retention{}) {
			keep = append(keep, rulesOf(p))
		}
		if !copies {
			continue
		}
		used = true
		s.ChainDays = max(s.ChainDays, p.ChainDays)
		s.Since = slices.MinFunc([]time.Time{s.Since, p.CopySince}, time.Time.Compare)
		if id := runs[name].Copied; id != "" {
			s.Copied = append(s.Copied, id)
		}
	}
	if used {
		s.Keep = keep
	}
	return used
}

func (k copier) Start(ctx context.Context, c command.Command, p directoryPlan) (err error) {
	if p.Copy != nil {
		if p.Copy.Identity, err = k.IdentifyRemote(ctx, c.Key, p.Remote); err != nil {
			return err
		}
		if err := k.respectAliases(ctx, &p.Copy.Settings); err != nil {
			return err
		}
		p.Step = p.Copy.Step()
	}
	return k.directoryCommand.Start(ctx, c, p)
}

// respectAliases adds the rules of the policies that reach the same remote by another path. Their chains belong to this
// cluster too, and would otherwise expire by the wrong rules.
func (k copier) respectAliases(ctx context.Context, s *offsite.Settings) error {
	if len(s.Keep) == 0 { // nothing expires
		return nil
	}
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(stored.Guests[s.UUID].Runs)) {
		p := stored.Policies[name]
		sameRemote := slices.ContainsFunc(stored.Remotes[p.CopyTo].IDs, func(id string) bool { return slices.Contains(s.IDs, id) })
		if sameRemote && p.CopyTo != s.Remote.Path {
			api.Warn(ctx, api.WarnOther, "", "policy %s copies the guest to the same remote as %s, which costs full uploads; "+
				"give one policy another path in the remote", name, p.CopyTo)
			s.Keep = append(s.Keep, rulesOf(p))
		}
	}
	return nil
}

func rulesOf(p api.BackupPolicy) backupdir.Rules {
	return backupdir.Rules{Retention: p.Retention, TimeZone: p.TimeZone, Policy: p.Name, Since: p.Created}
}

func (k copier) Finish(ctx context.Context, c command.Command, p directoryPlan, s command.Status) (command.Verdict, error) {
	var result api.BackupCopyResult
	failure, err := backups.JobResult(ctx, k.Deps, c, s, &result)
	if result.Damage != "" {
		api.Warn(ctx, api.WarnProtection, "", "%s", result.Damage)
		damage := policy.CopyDamage{Text: result.Damage, Found: k.Now().UTC(), Replaced: failure == ""}
		backups.UpdateStatus(ctx, k.Deps, c, func(d policy.Document) { d.SetCopyDamage(p.UUID, p.Remote, damage) })
	}
	if failure != "" || err != nil {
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
