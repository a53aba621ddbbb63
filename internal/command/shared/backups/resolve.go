package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/config/parse"
)

// Found is what one backup directory has of a guest.
type Found struct {
	Dir string
	userfiles.Backups
}

// Search looks for the backups of a guest, or of all guests, in dir. If that is empty, it looks in the directories of the policies
// and of the manual backups of all hosts. The error is then about one that should have some, or about a host that has not
// answered, and the others are returned with it. id is deps.BackupQuery.Backup.
func Search(ctx context.Context, d deps.Deps, dir, guest, id string) ([]Found, error) {
	result, err := search(ctx, d, dir, guest, id)
	warned := map[string]bool{}
	for _, other := range result.distant {
		if !warned[other.dir] {
			warned[other.dir] = true
			api.Warn(ctx, api.WarnNotChecked, other.host, "%s has backups in %s that %s cannot read; repeat the command there",
				other.host, other.dir, d.Host)
		}
	}
	return result.found, err
}

type searchResult struct {
	found   []Found
	distant []distant
	uuid    string // of the guest that has the name now
}

func search(ctx context.Context, d deps.Deps, dir, guest, id string) (result searchResult, failed error) {
	q := d.BackupRoots().Query(ctx, guest, id)
	if dir != "" {
		found, err := d.BackupRoots().Find(ctx, dir, q)
		if err != nil {
			return result, err
		}
		reviewAbsent(ctx, d, Found{dir, found}, guest)
		return searchResult{found: []Found{{dir, found}}}, nil
	}

	known, err := knownDirs(ctx, d, guest)
	if err != nil {
		return result, err
	}
	result.uuid = q.UUID
	others, failed := askOthers(ctx, d, q)
	addOthers(known, others)
	if len(known) == 0 && failed == nil {
		return result, refuse.BadRequest("there is no backup policy, and no host has made a manual backup; specify the directory with --dir")
	}

	for _, dir := range slices.Sorted(maps.Keys(known)) {
		found, err := searchMounted(ctx, d, dir, known[dir].mount, q)
		switch {
		case err == nil:
			reviewAbsent(ctx, d, Found{dir, found}, guest)
			result.found = append(result.found, Found{dir, found})
		case known[dir].expected:
			failed = api.WrapError(api.KindOf(err), err.Error()+", or select another directory with --dir", err)
		case !known[dir].readElsewhere:
			api.Warn(ctx, api.WarnNotChecked, "", "cannot search %s: %v", dir, err)
		}
	}
	// The backups of an earlier guest with the name must not compete with those of the present one.
	if slices.ContainsFunc(result.found, func(f Found) bool { return len(f.Own) > 0 }) {
		for i := range result.found {
			result.found[i].HasOwnElsewhere = true
		}
	}
	result.distant = beyond(ctx, others, result.found)
	return result, failed
}

// addOthers adds the directories of the other hosts to those of this one.
func addOthers(known map[string]knownDir, others []knownBackups) {
	for _, other := range others {
		dir := known[other.Dir]
		isRead := other.Problem == "" && !other.isRecalled
		dir.readElsewhere = dir.readElsewhere || isRead
		known[other.Dir] = dir
	}
}

func searchMounted(ctx context.Context, d deps.Deps, dir, mount string, q userfiles.BackupQuery) (userfiles.Backups, error) {
	if _, _, err := d.BackupRoots().BackupMount(ctx, dir, mount); err != nil {
		return userfiles.Backups{}, err
	}
	return d.BackupRoots().Find(ctx, dir, q)
}

type knownDir struct {
	mount    string
	expected bool // a policy writes the guest's backups there
	// readElsewhere means that another host has told what it has there.
	readElsewhere bool
}

func knownDirs(ctx context.Context, d deps.Deps, guest string) (map[string]knownDir, error) {
	remembered, err := backupstore.PolicyDirsIn(d.Dirs.State).Read()
	tolerate.Log(ctx, "read the last known directories of the policies", err)
	stored, unread := d.Policies().Read(ctx)
	if unread != nil && len(remembered) == 0 {
		return nil, api.WrapError(api.KindOf(unread), unread.Error()+"; specify the backup directory with --dir", unread)
	}
	recent, err := d.RecentBackupDirs().List()
	tolerate.Warn(ctx, "search the directories of manual backups", err)

	known := map[string]knownDir{}
	for _, dir := range recent {
		known[dir] = knownDir{}
	}
	if len(stored.Policies) == 0 { // they may be lost
		for dir, mount := range remembered {
			known[dir] = knownDir{mount: mount, expected: unread != nil}
		}
	}
	for _, p := range stored.Policies {
		expected := guest == "" || known[p.Dir].expected || stored.Selects(p.Name, guest)
		known[p.Dir] = knownDir{mount: p.Mount, expected: expected}
	}
	return known, nil
}

// Describe names the directories of a search.
func Describe(all []Found) string {
	var dirs []string
	for _, found := range all {
		dirs = append(dirs, found.Dir)
	}
	return cmp.Or(strings.Join(dirs, " or "), "each known directory")
}

// Resolve returns a request with its directory, and with an ID in place of a date.
func Resolve(ctx context.Context, d deps.Deps, a Request) (Request, error) {
	period, err := a.period(d.Now())
	if err != nil {
		return a, err
	}
	if a.Dir != "" && period == nil {
		return a, nil
	}
	var id string
	if period == nil {
		id = a.Backup
	}
	searched, incomplete := search(ctx, d, a.Dir, a.Guest, id)
	all, err := candidates(ctx, d, searched.found, a.Guest, id)
	if incomplete != nil && id == "" { // an older backup would be taken for the latest
		return a, withLatest(incomplete, all, a)
	}
	if err != nil {
		return a, cmp.Or(searched.refuseDistant(d, a, period, backupdir.Entry{}), incomplete, err)
	}

	entry, _ := all.Find(id)
	if period != nil {
		entry, err = atDate(all, a, *period, d.Now())
	}
	if refusal := searched.refuseDistant(d, a, period, entry); refusal != nil {
		return a, refusal
	}
	a.Dir = filepath.Dir(entry.Dir)
	a.Backup = entry.ID
	return a, err
}

// withLatest adds the ID of the latest backup that an incomplete search has found to its error. An ID needs no complete search.
func withLatest(incomplete error, found backupdir.Catalog, a Request) error {
	latest, exists := found.Find("")
	if !exists || a.Backup != "" {
		return incomplete
	}
	text := fmt.Sprintf("%v, or add the ID of a backup; the latest that was found is %s", incomplete, latest.ID)
	return api.WrapError(api.KindOf(incomplete), text, incomplete)
}

// refuseDistant fails if another host would select a backup that this one cannot read. entry is what this one would select.
func (r searchResult) refuseDistant(d deps.Deps, a Request, period *parse.Period, entry backupdir.Entry) error {
	other, found := outranking(r.distant, a, period, r.uuid, entry.ID)
	if !found && !slices.ContainsFunc(r.found, func(f Found) bool { return len(f.Own) > 0 }) {
		other, found = outranking(r.distant, a, period, "", entry.ID) // that of an earlier guest with the name
	}
	if !found {
		return nil
	}
	return refuse.BadRequest("backup %s of guest %s is in %s on %s, which %s cannot read; run the command there, or specify another "+
		"from %s", other.id, a.Guest, other.dir, other.host, d.Host, api.Advise("virtlvm backup list"))
}

// candidates lists the backups of the one guest that a name, and perhaps an ID, select.
func candidates(ctx context.Context, d deps.Deps, searched []Found, guest, id string) (all backupdir.Catalog, _ error) {
	var guests []backupdir.Owned
	for _, found := range searched {
		repos, err := Containing(ctx, found.Backups, id)
		if err != nil {
			return nil, err
		}
		for _, repo := range repos {
			ids, err := repo.IDs(ctx)
			if err != nil {
				return nil, err
			}
			catalog, err := repo.Catalog(ctx, ids)
			if err != nil {
				return nil, err
			}
			all = append(all, catalog...)
			if !slices.ContainsFunc(guests, func(other backupdir.Owned) bool { return other.UUID == repo.UUID }) {
				guests = append(guests, repo)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b backupdir.Entry) int { return cmp.Compare(a.ID, b.ID) })
	_, err := Only(d, guests, Describe(searched), guest, id)
	return all, err
}
