package backups

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// Request selects a backup.
type Request struct {
	Guest  string // name or UUID
	Dir    string // by default, the known one that has the backup
	Backup string // an ID or a date; the latest by default
	api.FromRemote
	// Disk, if set, is the target of the only disk to open.
	Disk string
	// AllowDamaged ignores the damage that a verification has found. Salvage is that of backupdir.Repo.
	AllowDamaged, Salvage bool
	Bandwidth             int64 // MiB/s from a remote
}

// Opened is a backup whose structure has been checked.
type Opened struct {
	Repo   backupdir.Repo
	Backup backupdir.Backup
	// Guest is the name that its guest has now, or had at its latest backup. It is empty if that is not the requested guest.
	Guest string
	// Origin is set for a remote backup. Repo is then its outline, which the caller removes with deps.RemoveOutline.
	Origin *offsite.Origin
}

// Open opens the backup that a request selects, in a directory or a remote.
func Open(ctx context.Context, d deps.Deps, a Request) (Opened, error) {
	if a.Remote != "" {
		return openRemote(ctx, d, a)
	}
	a, err := Resolve(ctx, d, a)
	if err != nil {
		return Opened{}, refuse.TimeoutAsRefusal(err)
	}
	opened, err := openDirectory(ctx, d, a)
	return opened, refuse.TimeoutAsRefusal(err)
}

func openDirectory(ctx context.Context, d deps.Deps, a Request) (Opened, error) {
	requested, repo, err := Locate(ctx, d, a.Dir, a.Guest, a.Backup)
	if err != nil {
		return Opened{}, err
	}
	ids, err := repo.IDs(ctx)
	if len(ids) == 0 {
		return Opened{}, cmp.Or(err, NoBackup(d, a.Dir, a.Guest, a.Backup))
	}

	id := cmp.Or(a.Backup, ids[len(ids)-1])
	level := backupdir.Headers
	if a.AllowDamaged {
		level = backupdir.Structure
	}
	Review(ctx, d, repo.Path)
	repo.Salvage = a.Salvage
	b, err := repo.Checker(level).OpenDisk(ctx, id, a.Disk)
	if api.KindOf(err) == api.KindUnknown {
		return Opened{}, err
	}
	if err != nil {
		return Opened{}, unreadable(a, id, b.ID != "", err)
	}

	opened := Opened{Repo: repo.Repo, Backup: b}
	wasRenamedTo := b.UUID == repo.UUID && repo.Guest == a.Guest
	switch {
	case b.UUID == requested.UUID, b.Guest == a.Guest, wasRenamedTo:
		opened.Guest = a.Guest
	case b.UUID == a.Guest: // the request has the UUID in place of a name
		opened.Guest = repo.Guest
	}
	return opened, nil
}

// unreadable refuses a damaged backup. hasDisk is false if the backup lacks the requested disk.
func unreadable(a Request, id string, hasDisk bool, why error) error {
	const refusal = "cannot read backup %s: %v; select another one from %s"
	list := api.Advise("virtlvm backup list")
	lacksDisk := a.Disk != "" && !hasDisk
	if lacksDisk || a.Salvage {
		return refuse.BadRequest(refusal, id, why, list)
	}
	if a.AllowDamaged {
		return refuse.BadRequest(refusal+", or copy what is readable with %s, without --start",
			id, why, list, api.Advise("virtlvm backup restore --allow-damaged"))
	}
	return refuse.BadRequest(refusal+", or get what is readable with --allow-damaged", id, why, list)
}
