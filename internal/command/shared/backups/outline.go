package backups

import (
	"context"
	"errors"
	"os"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// openRemote leaves an outline of the backup in a temporary directory, unless it fails.
func openRemote(ctx context.Context, d deps.Deps, a Request) (Opened, error) {
	remote, err := OpenRemote(ctx, d, a.Dir, a.FromRemote)
	if err != nil {
		return Opened{}, err
	}
	remote.Versions = true

	outlines, err := d.Remotes().Outlines(ctx)
	if err != nil {
		return Opened{}, err
	}
	dir, err := os.MkdirTemp(outlines, "")
	if err != nil {
		return Opened{}, err
	}

	opened, err := openOutline(ctx, d, a, remote, dir)
	if err != nil {
		backupstore.RemoveOutline(ctx, dir)
	}
	return opened, err
}

// openOutline writes the outline of the selected backup to dir, and opens it there.
func openOutline(ctx context.Context, d deps.Deps, a Request, remote rclone.Remote, dir string) (Opened, error) {
	var entry backupdir.Entry
	var name string
	err := offsite.With(ctx, remote, func(r offsite.Remote) (err error) {
		entry, name, err = outline(ctx, d, r, a, dir)
		return err
	})
	if err != nil {
		if entry.Readable() { // which proves the password
			err = offsite.Origin{Remote: remote, Chain: entry.Dir}.Mark(ctx, err)
		}
		return Opened{}, refuse.TimeoutAsRefusal(err)
	}

	repo := backupdir.Repo{FS: d.Files, Path: dir, Salvage: a.Salvage}
	backup, err := repo.Checker(backupdir.Structure).OpenDisk(ctx, entry.ID, a.Disk)
	if err != nil {
		withRemotePaths := strings.ReplaceAll(err.Error(), dir, entry.Dir)
		return Opened{}, unusableCopy(entry, remote.Path, errors.New(withRemotePaths))
	}

	remote.Bandwidth = a.Bandwidth
	return Opened{Repo: repo, Backup: backup, Guest: name, Origin: &offsite.Origin{Remote: remote, Chain: entry.Dir}}, nil
}

// RemoteID returns the ID of the backup in a remote that a request selects by its date. Any other selection is returned as it is.
func RemoteID(ctx context.Context, d deps.Deps, remote rclone.Remote, a Request) (id string, _ error) {
	period, err := a.period(d.Now())
	if period == nil {
		return a.Backup, err
	}
	err = offsite.With(ctx, remote, func(r offsite.Remote) (err error) {
		id, err = remoteID(ctx, d, r, Selection(ctx, d, a.Guest), a)
		return err
	})
	return id, refuse.TimeoutAsRefusal(err)
}

func remoteID(ctx context.Context, d deps.Deps, r offsite.Remote, selected offsite.Selection, a Request) (string, error) {
	period, err := a.period(d.Now())
	if period == nil {
		return a.Backup, err
	}
	guest, err := findGuest(ctx, r, selected, Request{Guest: a.Guest})
	if err != nil {
		return "", err
	}
	all := r.Catalog(ctx, guest)
	entry, err := atDate(all, a, *period, d.Now())
	if err != nil {
		return "", err
	}
	return entry.ID, checkRivals(r, a, guest.Rivals(entry, all.Until(period.End, d.Now())))
}

// checkRivals refuses to select a backup by its time if it has any offsite.Guest.Rivals.
func checkRivals(r offsite.Remote, a Request, rivals string) error {
	if rivals == "" {
		return nil
	}
	return refuse.BadRequest("several clusters have uploaded guest %s to %s, as after a drill: %s; specify the ID of a backup",
		a.Guest, r.Path, rivals)
}

// outline describes the selected backup of a remote in a directory. It also returns the name that its guest has now, or had
// at its latest backup. Once the guest is found, the entry is returned with an error too.
func outline(ctx context.Context, d deps.Deps, r offsite.Remote, a Request, dir string) (backupdir.Entry, string, error) {
	selected := Selection(ctx, d, a.Guest)
	id, err := remoteID(ctx, d, r, selected, a)
	if err != nil {
		return backupdir.Entry{}, "", err
	}
	a.Backup = id
	guest, err := findGuest(ctx, r, selected, a)
	if err != nil {
		return backupdir.Entry{}, "", err
	}

	entry := r.Backup(ctx, guest, a.Backup)
	if a.Backup == "" {
		if err := checkRivals(r, a, guest.Rivals(entry, guest.Listed())); err != nil {
			return backupdir.Entry{}, "", err
		}
	}
	canSalvage := a.Salvage && !entry.Unknown()
	if !entry.Readable() && !canSalvage {
		return entry, "", unusableCopy(entry, r.Path, entry.Problem)
	}

	err = r.Reader(guest.Chain(entry)).Outline(ctx, dir, entry.ID, a.Disk)
	if canSalvage && errors.Is(err, backupdir.ErrDamaged) {
		err = r.Reader(guest.Chain(entry)).OutlineRemains(ctx, dir, entry.ID)
	}
	if err != nil {
		return entry, "", unusableCopy(entry, r.Path, err)
	}
	if entry.Suspect && a.Disk == "" {
		api.Warn(ctx, api.WarnOther, "", "%v", entry.Problem)
	}

	if guest.UUID == selected.UUID || entry.Guest == a.Guest {
		return entry, a.Guest, nil
	}
	return entry, latestName(ctx, r, guest, entry, a.Guest), nil
}

// findGuest returns the one guest in a remote that has the requested backup.
func findGuest(ctx context.Context, r offsite.Remote, selected offsite.Selection, a Request) (offsite.Guest, error) {
	guests, err := r.Find(ctx, selected, a.Backup)
	if err != nil {
		return offsite.Guest{}, err
	}
	if len(guests) == 0 || a.Guest == "" {
		return offsite.Guest{}, api.Errorf(api.KindNotFound,
			"%s has no such backup of guest %s; see %s", r.Path, a.Guest, api.Advise("virtlvm backup list --remote"))
	}
	if len(guests) > 1 {
		return offsite.Guest{}, refuse.BadRequest(
			"%s has the backups of several guests that were named %s; specify the UUID of one (%s or %s)",
			r.Path, a.Guest, guests[0].UUID, guests[1].UUID)
	}
	return guests[0], nil
}

// latestName returns the name that a guest had at its latest backup. It warns if the request has used another name, or if the
// guest may have been renamed since the backup of entry.
func latestName(ctx context.Context, r offsite.Remote, guest offsite.Guest, entry backupdir.Entry, requested string) string {
	name, err := r.Name(ctx, guest)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "guest %s may have been renamed since backup %s: %v", entry.Guest, entry.ID, err)
		return name
	}
	if requested != name && requested != guest.UUID {
		api.Warn(ctx, api.WarnOther, "", "guest %s was renamed to %s", requested, name)
	}
	return name
}

func unusableCopy(entry backupdir.Entry, remote string, why error) error {
	text := api.Textf("cannot read backup %s from %s: %v; select another one from %s, and run %s to have any damage replaced",
		entry.ID, remote, why, api.Advise("virtlvm backup list --remote"), api.Advise("virtlvm backup verify --remote"))
	return command.WrapError(api.KindBadRequest, text, why)
}

// ReportOrigin has the policies replace a copy in which the job of a failed restore has found damage.
func ReportOrigin(ctx context.Context, k deps.Deps, key string, origin offsite.Origin) {
	output, _, err := k.Jobs.Output(key)
	tolerate.Log(ctx, "read the output of a restore", err) // the next upload finds the mark

	var found offsite.OriginError
	reportsDamage := DecodeLastLine(output, &found) == nil && found.Damage != ""
	if !reportsDamage {
		return
	}

	stored, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		WarnStatus(ctx, err)
		return
	}
	if !stored.KnowsCopy(origin.UUID(), origin.Remote.Path) {
		return
	}

	damage := policy.CopyDamage{Text: found.Damage, Found: k.Now().UTC(), Unmarked: found.Unmarked}
	_, err = k.BackupStore().UpdatePolicies(ctx, key, func(d policy.Document) { d.SetCopyDamage(origin.UUID(), origin.Remote.Path, damage) })
	if err != nil {
		WarnStatus(ctx, err)
	}
}
