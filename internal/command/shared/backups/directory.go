package backups

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// Destination returns the place for a manual backup that names none. That is the directory of the guest's policies, or else the
// one that has its backups, or else the only known one.
func Destination(ctx context.Context, d deps.Deps, name, uuid string, tags []string) (Place, error) {
	stored, err := d.Policies().Read(ctx)
	if err != nil {
		return Place{}, api.WrapError(api.KindOf(err), err.Error()+"; specify the backup directory with --to-dir", err)
	}
	mounts := map[string]string{}
	for policy := range stored.Under(uuid, name, tags, d.Now()).Runs {
		mounts[stored.Policies[policy].Dir] = stored.Policies[policy].Mount
	}
	if len(mounts) > 0 {
		dir, err := onlyChoice(slices.Collect(maps.Keys(mounts)), "guest "+name+" has policies with several directories", "--to-dir")
		return Place{Dir: dir, Mount: mounts[dir]}, err
	}

	searched, err := search(ctx, d, "", name, "")
	if err != nil {
		return Place{}, err
	}
	var used, known []string
	for _, found := range searched.found {
		known = append(known, found.Dir)
		if len(found.Own) > 0 {
			used = append(used, found.Dir)
		}
	}
	for _, other := range searched.distant {
		if other.uuid == uuid {
			used = append(used, other.dir)
		}
	}
	if len(used) > 0 {
		dir, err := onlyChoice(used, "guest "+name+" has backups in several directories", "--to-dir")
		return Place{Dir: dir}, err
	}
	if len(known) == 0 {
		return Place{}, refuse.BadRequest("guest %s has no backup policy, and %s can read no known directory; specify one with --to-dir",
			name, d.Host)
	}
	dir, err := onlyChoice(known, "guest "+name+" has no policy and no backup, and there are several directories", "--to-dir")
	return Place{Dir: dir}, err
}

// Directory returns dir or, if that is empty, the only known directory that has backups of a guest, or its backup with an ID.
func Directory(ctx context.Context, d deps.Deps, dir, guest, id string) (string, error) {
	if dir != "" {
		return dir, nil
	}
	if guest == "" {
		return "", refuse.BadRequest("specify a guest")
	}
	searched, incomplete := search(ctx, d, "", guest, id)
	var dirs []string
	for _, found := range searched.found {
		repos, err := Containing(ctx, found.Backups, id)
		if err != nil {
			return "", err
		}
		if len(repos) > 0 {
			dirs = append(dirs, found.Dir)
		}
	}
	isIdentified := id != "" && len(dirs) > 0
	if incomplete != nil && !isIdentified {
		return "", incomplete
	}

	for _, other := range searched.distant {
		isOfGuest := searched.uuid == "" || other.uuid == searched.uuid
		isSelected := other.id == id || (id == "" && isOfGuest)
		if !isSelected {
			continue
		}
		if len(dirs) == 0 {
			return "", refuse.BadRequest("the backups of guest %s are in %s on %s, which %s cannot read; add --host %[3]s",
				guest, other.dir, other.host, d.Host)
		}
		if !slices.Contains(dirs, other.dir) {
			dirs = append(dirs, other.dir+" on "+other.host)
		}
	}
	if len(dirs) == 0 {
		return "", NoBackup(d, Describe(searched.found), guest, id)
	}
	return onlyChoice(dirs, "guest "+guest+" has backups in several directories", "--dir")
}

// onlyChoice returns the directory that a list, which is not empty, repeats. Otherwise it names the choices for an option.
func onlyChoice(dirs []string, problem, option string) (string, error) {
	dirs = api.SortedSet(dirs)
	if len(dirs) > 1 {
		return "", refuse.BadRequest("%s (%s); select one with %s", problem, strings.Join(dirs, ", "), option)
	}
	return dirs[0], nil
}
