package backups

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
)

// Whichever command meets damage or a loss in a directory reports it to the status of the policies, which raises the alarm.
// A directory that does not respond, or is not mounted, shows neither.

// Review reports what is known to be wrong in the subdirectory of a guest.
func Review(ctx context.Context, d deps.Deps, path string) { Finding{Path: path}.Report(ctx, d) }

// Finding says what a command has done in the subdirectory of a guest.
type Finding struct {
	Path string
	UUID string // of the guest, if its last backup may have been deleted
	// Resolves means that a verification has passed or backups were removed, so that an earlier error may end.
	Resolves bool
	Deleted  []string // IDs
}

// Report makes the status of the policies agree with the subdirectory.
func (f Finding) Report(ctx context.Context, d deps.Deps) {
	dir := filepath.Dir(f.Path)
	known, isWatched := watching(ctx, d, dir)
	if !isWatched {
		return
	}
	repo := backupdir.Repo{FS: d.Files, Path: f.Path}
	owner, unknown := repo.Owner(ctx)
	ids, unlisted := repo.IDs(ctx)
	if err := cmp.Or(unknown, unlisted); err != nil {
		WarnStatus(ctx, err)
		return
	}
	if isCopy := owner.UUID != "" && !owner.Original; isCopy {
		return
	}
	uuid := cmp.Or(f.UUID, owner.UUID, uuidOf(known, filepath.Base(f.Path)))
	reviewHistory(ctx, d, known, repo, uuid)

	found := repo.KnownDamage(ctx, ids)
	hasNoNews := found == nil && !f.Resolves
	if kind.IsOutcomeOpen(ctx, found) || hasNoNews || uuid == "" {
		return
	}
	var damage string
	if found != nil {
		damage = fmt.Sprintf("%v; see %s", found, api.Advise("virtlvm backup list %s --dir %s", filepath.Base(f.Path), dir))
	}
	update(ctx, d, known, func(stored policy.Document) bool { return stored.SetDamage(uuid, owner.Guest, dir, damage, f.Deleted) })
}

// watching returns the policies, and reports whether any of them uses a directory that is in its place.
func watching(ctx context.Context, d deps.Deps, dir string) (policy.Document, bool) {
	known, err := d.Policies().ReadIfListed(ctx)
	if err != nil {
		WarnStatus(ctx, err)
		return known, false
	}
	for _, p := range known.Policies {
		if p.Dir == dir {
			_, unmounted := d.Files.CheckMounted(ctx, dir, p.Mount)
			return known, unmounted == nil
		}
	}
	return known, false
}

// uuidOf returns the guest that the name of a subdirectory shows, or "".
func uuidOf(known policy.Document, subdirectory string) string {
	for uuid, g := range known.Guests {
		if subdirectory == backupdir.GuestDir(g.Name) || subdirectory == backupdir.NamesakeDir(g.Name, uuid) {
			return uuid
		}
	}
	return ""
}

// UpdateKnownGuests is UpdateStatus for a change that reports whether it is news. It creates no record.
func UpdateKnownGuests(ctx context.Context, d deps.Deps, change func(policy.Document) bool) {
	known, err := d.Policies().Read(ctx)
	if err != nil {
		WarnStatus(ctx, err)
		return
	}
	update(ctx, d, known, change)
}

// update stores a change if it is news. It also works while a command is being planned: the key is that of no journalled command,
// so a hold that a crash leaves behind is released as abandoned.
func update(ctx context.Context, d deps.Deps, known policy.Document, change func(policy.Document) bool) {
	if !change(known) {
		return
	}
	key := fmt.Sprint("backup.review-", d.Now().UnixNano())
	if leave, alone := d.Commands().Adopt(ctx, key); alone {
		defer leave()
	}
	if _, err := d.BackupStore().UpdatePolicies(ctx, key, func(stored policy.Document) { change(stored) }); err != nil {
		WarnStatus(ctx, err)
	}
	d.BackupsChanged()
}

// ReviewHistory reports the backups that have vanished from the subdirectory of a guest, which need not exist.
func ReviewHistory(ctx context.Context, d deps.Deps, repo backupdir.Repo, uuid string) {
	known, isWatched := watching(ctx, d, filepath.Dir(repo.Path))
	if !isWatched {
		known = policy.Document{}
	}
	reviewHistory(ctx, d, known, repo, uuid)
}

func reviewHistory(ctx context.Context, d deps.Deps, known policy.Document, repo backupdir.Repo, uuid string) {
	dir := filepath.Dir(repo.Path)
	lost, unread := repo.Vanished(ctx)
	ids, unlisted := repo.IDs(ctx)
	if err := cmp.Or(unread, unlisted); err != nil {
		tolerate.Warn(ctx, "check for vanished backups", err)
		return
	}
	expected := known.Expected(uuid, dir, d.Host)
	hasExpected := expected == "" || slices.ContainsFunc(ids, func(id string) bool { return id >= expected })
	if len(lost) == 0 && !hasExpected {
		lost = []string{expected + " and its history"}
	}
	if len(lost) == 0 {
		return
	}
	text := backupdir.DescribeLoss(repo.Path, lost)
	api.Warn(ctx, api.WarnProtection, "", "%s", text)
	update(ctx, d, known, func(stored policy.Document) bool { return stored.SetLoss(uuid, dir, text) })
}

// reviewAbsent reports the guests of a directory's policies whose subdirectory has vanished or is empty. guest selects one.
func reviewAbsent(ctx context.Context, d deps.Deps, found Found, guest string) {
	if len(found.Own) > 0 {
		return
	}
	dir := filepath.Clean(found.Dir)
	known, isWatched := watching(ctx, d, dir)
	if !isWatched {
		return
	}
	for uuid, g := range known.Guests {
		isSelected := guest == "" || uuid == found.UUID
		isPresent := slices.ContainsFunc(found.Earlier, func(o backupdir.Owned) bool { return o.UUID == uuid })
		if isSelected && !isPresent && known.Expected(uuid, dir, d.Host) != "" {
			reviewHistory(ctx, d, known, backupdir.Repo{FS: d.Files, Path: filepath.Join(dir, backupdir.GuestDir(g.Name))}, uuid)
		}
	}
}

// ExpectDeletion keeps the deletion of a guest's latest backup from being taken for a loss.
func ExpectDeletion(ctx context.Context, d deps.Deps, repo backupdir.Repo, uuid string, deleted []string) {
	ids, err := repo.IDs(ctx)
	tolerate.Log(ctx, "list the backups", err) // the deletion fails then
	if len(ids) == 0 || !slices.Contains(deleted, ids[len(ids)-1]) {
		return
	}
	dir := filepath.Dir(repo.Path)
	if known, isWatched := watching(ctx, d, dir); isWatched {
		update(ctx, d, known, func(stored policy.Document) bool { return stored.Forget(uuid, dir) })
	}
}
