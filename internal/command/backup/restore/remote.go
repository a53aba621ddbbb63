package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
)

// outline describes the selected backup of a remote in a directory. It also returns the name that its guest has now, or had
// at its latest backup.
func (k restorer) outline(ctx context.Context, r offsite.Remote, a api.BackupRestoreArgs, dir string) (backupdir.Entry, string, error) {
	var e backupdir.Entry
	selected := backups.Selection(ctx, k.Deps, a.Guest)
	guests, err := r.Find(ctx, selected, a.Backup)
	switch {
	case err != nil:
		return e, "", err
	case len(guests) == 0 || a.Guest == "":
		return e, "", api.Errorf(api.KindNotFound, "%s has no such backup of guest %s; see 'virtlvm backup list --remote'", r.Path, a.Guest)
	case len(guests) > 1:
		return e, "", deps.BadRequest("%s has the backups of several guests that were named %s; specify the UUID of one (%s or %s)",
			r.Path, a.Guest, guests[0].UUID, guests[1].UUID)
	}
	g := guests[0]
	if e = r.Backup(ctx, g, a.Backup); !e.Readable() {
		return e, "", unusableCopy(e, r.Path, e.Problem)
	}
	if a.Backup == "" {
		g.WarnRivals(ctx, e)
	}
	if err := r.Reader(g.Chain(e)).Outline(ctx, dir, e.ID, a.Disk); err != nil {
		return e, "", unusableCopy(e, r.Path, err)
	}
	if e.Suspect && a.Disk == "" {
		api.Warn(ctx, api.WarnOther, "", "%v", e.Problem)
	}
	if g.UUID == selected.UUID || e.Guest == a.Guest {
		return e, a.Guest, nil
	}
	name, err := r.Name(ctx, g)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "guest %s may have been renamed since backup %s: %v", e.Guest, e.ID, err)
	} else if a.Guest != name && a.Guest != g.UUID {
		api.Warn(ctx, api.WarnOther, "", "guest %s was renamed to %s", a.Guest, name)
	}
	return e, name, nil
}

func unusableCopy(e backupdir.Entry, remote string, why error) error {
	text := fmt.Sprintf("cannot restore backup %s from %s: %v; select another one from 'virtlvm backup list --remote', and run "+
		"'virtlvm backup verify --remote' to have any damage replaced", e.ID, remote, why)
	return api.WrapError(api.KindBadRequest, text, why)
}

// planRemote plans a restore from the outline of a remote backup.
func (k restorer) planRemote(ctx context.Context, a api.BackupRestoreArgs) (_ command.Plan, err error) {
	if a.Start {
		return command.Plan{}, deps.BadRequest("a guest cannot run from a remote; omit --start")
	}
	remote, err := backups.OpenRemote(ctx, k.Deps, a.Dir, a.FromRemote)
	if err != nil {
		return command.Plan{}, err
	}
	outlines, err := k.Remotes().Outlines(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	var p plan
	if p.Dir, err = os.MkdirTemp(outlines, ""); err != nil {
		return command.Plan{}, err
	}
	defer func() {
		if err != nil {
			deps.RemoveOutline(ctx, p.Dir)
		}
	}()
	var e backupdir.Entry
	remote.Versions = true
	err = offsite.With(ctx, remote, func(r offsite.Remote) (err error) {
		e, p.Name, err = k.outline(ctx, r, a, p.Dir)
		return err
	})
	if err != nil && e.Readable() { // which proves the password
		err = offsite.Origin{Remote: remote, Chain: e.Dir}.Mark(ctx, err)
	}
	if err != nil {
		return command.Plan{}, deps.Refusal(err)
	}
	b, err := k.repo(p).Checker(backupdir.Structure).OpenDisk(ctx, e.ID, a.Disk)
	if err != nil {
		return command.Plan{}, unusableCopy(e, remote.Path, errors.New(strings.ReplaceAll(err.Error(), p.Dir, e.Dir)))
	}
	remote.Bandwidth = a.Bandwidth
	p.Origin = &offsite.Origin{Remote: remote, Chain: e.Dir}
	return k.plan(ctx, a, p, b)
}

// reportOrigin has the policies replace a copy in which the job of a failed restore has found damage.
func (k restorer) reportOrigin(ctx context.Context, key string, o offsite.Origin) {
	out, _, err := k.Jobs.Output(key)
	tolerate.Log(ctx, "read the output of a restore", err) // the next upload finds the mark
	var found offsite.OriginError
	if reported := backups.DecodeLastLine(out, &found) == nil && found.Damage != ""; !reported {
		return
	}
	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		backups.WarnStatus(ctx, err)
		return
	}
	if stored.CopiedTo(o.Remote.Path)[o.UUID()] == "" {
		return
	}
	damage := policy.CopyDamage{Text: found.Damage, Found: k.Now().UTC(), Unmarked: found.Unmarked}
	if _, err := k.UpdatePolicies(ctx, key, func(d policy.Document) { d.SetCopyDamage(o.UUID(), o.Remote.Path, damage) }); err != nil {
		backups.WarnStatus(ctx, err)
	}
}
