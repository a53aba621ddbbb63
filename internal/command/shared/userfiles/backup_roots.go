package userfiles

import (
	"context"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/inventory"
)

// backupRoot is an existing backup directory that the caller of Plan may use.
type backupRoot struct {
	path    string
	entries []fs.DirEntry
	owners  map[string]backupdir.Owned // the subdirectories that have been read, by name
}

// BackupRoots finds the backups of guests in the directories that the caller of Plan may use.
type BackupRoots struct {
	Checker
	Lookup lookup.Lookup
}

func (br BackupRoots) openBackupRoot(ctx context.Context, dir string) (backupRoot, error) {
	if !validPath(dir) {
		return backupRoot{}, refuse.BadRequest("invalid backup directory %q: specify an absolute path", dir)
	}
	root, err := br.readBackupRoot(ctx, dir)
	if inventory.IsGone(err) {
		return root, refuse.BadRequest("the backup directory %s does not exist on %s; create or mount it", dir, br.Host)
	}
	return root, refuse.TimeoutAsRefusal(err)
}

func (br BackupRoots) readBackupRoot(ctx context.Context, dir string) (root backupRoot, err error) {
	root.owners = map[string]backupdir.Owned{}
	root.path, err = br.Files.Resolve(ctx, dir)
	if err != nil {
		return root, err
	}
	if _, err := br.authorize(ctx, root.path+"/", dir); err != nil {
		return root, err
	}
	if err := br.permitBackups(ctx, root.path); err != nil {
		return root, err
	}
	root.entries, err = br.Files.List(ctx, root.path)
	return root, err
}

// BackupMount resolves a backup directory, and returns the mount point of its file system. That is empty for the root
// file system. It fails if the directory should be on another one, such as that at expected.
func (br BackupRoots) BackupMount(ctx context.Context, dir, expected string) (path, mount string, err error) {
	root, err := br.openBackupRoot(ctx, dir)
	if err != nil {
		return root.path, "", err
	}
	mount, err = br.Files.CheckMounted(ctx, root.path, expected)
	return root.path, strings.TrimSuffix(mount, "/"), refuse.TimeoutAsRefusal(err)
}

// subdirectories identifies the guest of each subdirectory that passes a test. It reads each only once for a root.
func (br BackupRoots) subdirectories(ctx context.Context, root backupRoot, selected func(string) bool) (all []backupdir.Owned, err error) {
	for _, e := range root.entries {
		if !e.IsDir() || e.Name() == "lost+found" || !selected(e.Name()) {
			continue
		}
		o, isKnown := root.owners[e.Name()]
		if !isKnown {
			o, err = backupdir.Repo{FS: br.Files, Path: filepath.Join(root.path, e.Name())}.Owner(ctx)
			if err != nil {
				return nil, refuse.TimeoutAsRefusal(err)
			}
			root.owners[e.Name()] = o
		}
		all = append(all, o)
	}
	return all, nil
}

// ownDir finds the subdirectory with the backups of a guest: under its name or, after a rename, under an earlier one. It
// does not take an administrator's copy of a subdirectory for the original.
func (br BackupRoots) ownDir(ctx context.Context, root backupRoot, guest, uuid string) (own backupdir.Owned, found bool, err error) {
	usual := backupdir.GuestDir(guest)
	namesake := backupdir.NamesakeDir(guest, uuid)
	named := func(name string) bool { return name == usual || name == namesake }
	isOwn := func(o backupdir.Owned) bool {
		name := filepath.Base(o.Path)
		if o.Unreadable != nil {
			return name == namesake
		}
		return o.UUID == uuid && (o.Original || named(name))
	}
	for _, selected := range []func(string) bool{named, func(name string) bool { return !named(name) }} {
		all, err := br.subdirectories(ctx, root, selected)
		if err != nil {
			return own, false, err
		}
		if i := slices.IndexFunc(all, isOwn); i >= 0 {
			return all[i], true, nil
		}
	}
	return own, false, nil
}

// BackupDir returns the subdirectory for a guest's next backup, if the caller of Plan may use it. That is never one with
// the backups of another guest.
func (br BackupRoots) BackupDir(ctx context.Context, dir, guest, uuid string) (backupdir.Repo, error) {
	root, err := br.openBackupRoot(ctx, dir)
	if err != nil {
		return backupdir.Repo{}, err
	}
	if err := br.permit(ctx, hostfile.File{Path: root.path}, hostfile.Write); err != nil {
		return backupdir.Repo{}, err
	}
	own, found, err := br.ownDir(ctx, root, guest, uuid)
	if err != nil || found {
		return own.Repo, refuse.TimeoutAsRefusal(err)
	}

	repo := backupdir.Repo{FS: br.Files, Path: filepath.Join(root.path, backupdir.GuestDir(guest))}
	present, err := repo.Owner(ctx)
	if err != nil {
		return repo, refuse.TimeoutAsRefusal(err)
	}
	if present.Inaccessible() {
		return repo, refuse.TimeoutAsRefusal(present.Unreadable)
	}
	if present.UUID != "" && present.UUID != uuid {
		repo.Path = filepath.Join(root.path, backupdir.NamesakeDir(guest, uuid))
	}
	// A member chooses the names of guests. Everybody can search a subdirectory that virtlvm has created.
	if err := br.permit(ctx, hostfile.File{Path: repo.Path}, hostfile.Search); err != nil && !inventory.IsGone(err) {
		return repo, err
	}
	return repo, nil
}

// Backups are the subdirectories that a guest's name or UUID selects.
type Backups struct {
	// UUID is that of the guest which has the name now, if there is one.
	UUID string
	// Disks is backupdir.Retention.Disks.
	Disks []string
	// Own contains the subdirectory of that guest. Earlier contains those of other guests that had the name, unless Own answers the query.
	Own, Earlier []backupdir.Owned
	// HasOwnElsewhere means that another backup directory may have the subdirectory that Own lacks.
	HasOwnElsewhere bool
}

// Preferred returns the backups of the existing guest, or the earlier ones if it has none.
func (b Backups) Preferred() []backupdir.Owned {
	if len(b.Own) > 0 || b.HasOwnElsewhere {
		return b.Own
	}
	return b.Earlier
}

// All returns all subdirectories, the guest's own first.
func (b Backups) All() []backupdir.Owned { return slices.Concat(b.Own, b.Earlier) }

// BackupQuery selects the backups of a guest, which need not exist.
type BackupQuery struct {
	// Guest is a name or a UUID. If it is empty, all subdirectories count as earlier ones.
	Guest string `json:"guest,omitempty"`
	// UUID and Disks are those of Backups.
	UUID  string   `json:"uuid,omitempty"`
	Disks []string `json:"-"`
	// Backup is an ID that is wanted even if it belongs to an earlier guest with the name. It may be empty.
	Backup string `json:"backup,omitempty"`
}

// Query looks a guest up. It does not fail, because a recovery must not depend on the cluster.
func (br BackupRoots) Query(ctx context.Context, guest, id string) BackupQuery {
	q := BackupQuery{Guest: guest, Backup: id}
	if guest == "" {
		return q
	}
	if g, err := br.Lookup.Resolve(ctx, guest); err == nil {
		q.UUID = g.UUID
		q.Disks = disksOf(g)
	}
	return q
}

// BackupDirs is Find for a request without an ID.
func (br BackupRoots) BackupDirs(ctx context.Context, dir, guest string) (Backups, error) {
	return br.Find(ctx, dir, br.Query(ctx, guest, ""))
}

// Find returns the subdirectories that a query selects. It reads those of other guests only if the one under the guest's name
// does not answer the query, because any of them can be that of a renamed guest.
func (br BackupRoots) Find(ctx context.Context, dir string, q BackupQuery) (Backups, error) {
	b := Backups{UUID: q.UUID, Disks: q.Disks}
	root, err := br.openBackupRoot(ctx, dir)
	if err != nil {
		return b, err
	}
	if q.UUID != "" {
		own, found, err := br.ownDir(ctx, root, q.Guest, q.UUID)
		if err != nil {
			return b, err
		}
		if found {
			b.Own = append(b.Own, own)
		}
		if found && q.isAnsweredBy(ctx, own.Repo) {
			return b, nil
		}
	}
	all, err := br.subdirectories(ctx, root, func(name string) bool { return len(b.Own) == 0 || name != filepath.Base(b.Own[0].Path) })
	for _, o := range all {
		if q.Guest == "" || o.Answers(q.Guest) {
			b.Earlier = append(b.Earlier, o)
		} else if len(b.Own) == 0 { // the guest may have had that name
			tolerate.Warn(ctx, "determine whether "+o.Path+" has backups of guest "+q.Guest, o.Unreadable)
		}
	}
	return b, err
}

// isAnsweredBy reports whether the guest's own subdirectory makes those of earlier guests irrelevant.
func (q BackupQuery) isAnsweredBy(ctx context.Context, own backupdir.Repo) bool {
	if q.Backup == "" {
		return true
	}
	ids, err := own.IDs(ctx)
	return err == nil && slices.Contains(ids, q.Backup)
}

func disksOf(g lookup.Guest) (names []string) {
	for _, c := range g.Copies {
		for _, disk := range c.Disks {
			names = append(names, disk.Target)
			names = append(names, disk.Layers[:min(1, len(disk.Layers))]...)
		}
	}
	return names
}
