package backup

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/config/parse"
)

// remoteListingTimeout limits the reading of a remote for a plan.
const remoteListingTimeout = 5 * time.Minute

// holder is a guest whose backups a request may mean.
type holder struct{ name, uuid string }

// planAll deletes all backups of a guest in a directory.
func (k deleter) planAll(ctx context.Context, a api.BackupDeleteArgs) (command.Plan, error) {
	dir, err := backups.Directory(ctx, k.Deps, a.Dir, a.Guest, "")
	if err != nil {
		return command.Plan{}, err
	}
	repo, err := k.onlySubdirectory(ctx, dir, a.Guest)
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	ids, err := repo.IDs(ctx)
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	if len(ids) == 0 {
		return command.Plan{}, backups.NoBackup(k.Deps, dir, a.Guest, "")
	}
	return k.planRemoval(ctx, repo, a.Guest, backupdir.Retention{Delete: ids, UUID: repo.UUID}, 0)
}

// onlySubdirectory is stricter than the choice for reading, which prefers the guest that has a name now.
func (k deleter) onlySubdirectory(ctx context.Context, dir, guest string) (backupdir.Owned, error) {
	current, err := k.present(ctx, guest)
	if err != nil {
		return backupdir.Owned{}, err
	}
	found, err := k.BackupRoots().Find(ctx, dir, userfiles.BackupQuery{})
	if err != nil {
		return backupdir.Owned{}, err
	}

	var repos []backupdir.Owned
	var holders []holder
	for _, repo := range found.All() {
		isOfCurrent := current != "" && repo.UUID == current && repo.Original
		switch {
		case !repo.Answers(guest) && !isOfCurrent:
			continue
		case repo.Unreadable != nil:
			return repo, refuse.BadRequest("cannot determine whose backups %s has: %v; delete them one by one", repo.Path, repo.Unreadable)
		case repo.UUID == "": // it is empty
			continue
		case !repo.Original:
			return repo, refuse.BadRequest("%s was copied or renamed; if it is not needed, remove that directory", repo.Path)
		}
		repos = append(repos, repo)
		holders = append(holders, holder{repo.Guest, repo.UUID})
	}
	if len(repos) == 0 {
		return backupdir.Owned{}, backups.NoBackup(k.Deps, dir, guest, "")
	}
	return repos[0], k.checkUnambiguous(ctx, dir, guest, current, holders)
}

// present returns the UUID of the existing guest with a name, or "". A request with a UUID needs no other host.
func (k deleter) present(ctx context.Context, guest string) (uuid string, _ error) {
	if _, isUUID := parse.UUID(guest); isUUID {
		return "", nil
	}
	g, err := k.Lookup().Resolve(ctx, guest)
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return "", api.Errorf(api.KindOf(err), "cannot determine which guest is named %s: %v; specify the UUID of a deleted guest from %s",
			guest, err, api.Advise("virtlvm backup list --json"))
	}
	return g.UUID, nil
}

// checkUnambiguous refuses a name that can mean more than one guest. current is the UUID of the guest that has the name now, if any.
// holders are those with backups in the place, and there is at least one.
func (k deleter) checkUnambiguous(ctx context.Context, place, guest, current string, holders []holder) error {
	only := holders[0]
	isNamesake := current != "" && only.uuid != current
	if len(holders) > 1 || isNamesake {
		var choices []string
		for _, h := range holders {
			choices = append(choices, h.uuid)
		}
		return refuse.BadRequest("several guests have had the name %s, so nothing was deleted in %s; specify the UUID of one (%s)",
			guest, place, strings.Join(choices, " or "))
	}

	g, err := k.Lookup().Identify(ctx, lookup.Query{UUID: only.uuid})
	exists := len(g.Copies) > 0
	if err != nil && !exists && api.KindOf(err) != api.KindNotFound {
		return err
	}
	name := only.name
	if exists {
		name = g.Copies[0].Name
		api.Warn(ctx, api.WarnProtection, "", "guest %s exists, and then has no backup in %s", name, place)
	}
	if guest != name && guest != only.uuid && only.uuid != current {
		return refuse.BadRequest("guest %s was renamed to %s, so nothing was deleted in %s; specify that name, or its UUID %s",
			guest, name, place, only.uuid)
	}
	return nil
}

// chainChoice selects among the cluster's chains of a guest in an open remote.
type chainChoice func(context.Context, offsite.Remote, offsite.Guest) ([]offsite.Chain, error)

// planRemote deletes the chains of a guest that belong to this cluster.
func (k deleter) planRemote(ctx context.Context, a api.BackupDeleteArgs) (command.Plan, error) {
	all := func(_ context.Context, r offsite.Remote, own offsite.Guest) ([]offsite.Chain, error) {
		if len(own.Chains) == 0 {
			return nil, api.Errorf(api.KindNotFound, "%s has no chain of guest %s that belongs to this cluster; see %s",
				r.Path, a.Guest, api.Advise("virtlvm backup list --remote %s", r.Path))
		}
		return own.Chains, nil
	}
	p, err := k.planChains(ctx, a, all)
	if err != nil {
		return command.Plan{}, err
	}
	return p.encodeRemoval(p.Remote)
}

func (k deleter) planChains(ctx context.Context, a api.BackupDeleteArgs, choose chainChoice) (directoryPlan, error) {
	remote, err := backups.OpenRemote(ctx, k.Deps, a.Dir, a.FromRemote)
	if err != nil {
		return directoryPlan{}, err
	}
	if err := k.Remotes().CheckMounted(ctx, remote.Path); err != nil {
		return directoryPlan{}, err
	}
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return directoryPlan{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, remoteListingTimeout)
	defer cancel()
	removal := offsite.Removal{UUID: a.Guest, Identity: backupstore.IdentityOf(stored, remote.Path), Chains: map[string][]string{}}
	err = offsite.With(ctx, remote, func(r offsite.Remote) error {
		if !a.Expired {
			uuid, err := k.onlyRemoteGuest(ctx, r, a.Guest)
			if err != nil {
				return err
			}
			removal.UUID = uuid
		}
		return chooseChains(ctx, r, removal, choose)
	})
	if err != nil {
		return directoryPlan{}, refuse.TimeoutAsRefusal(err)
	}

	if _, isDeleted := stored.Deleted[removal.UUID]; !isDeleted {
		for _, name := range slices.Sorted(maps.Keys(stored.Guests[removal.UUID].Runs)) {
			if stored.Policies[name].CopyTo == remote.Path { // an upload may be running, and the next one would report a loss
				return directoryPlan{}, refuse.InUse("policy %s copies guest %s to %s; first leave the guest out of it, see %s",
					name, a.Guest, remote.Path, api.Advise("virtlvm backup policy show %s", name))
			}
		}
	}

	p := directoryPlan{Remote: remote.Path, UUID: removal.UUID, Step: step.RemoveCopiesStep(remote, removal), guest: a.Guest}
	for _, id := range api.SortedSet(slices.Concat(slices.Collect(maps.Values(removal.Chains))...)) {
		p.backups = append(p.backups, api.PlannedBackup{ID: id, Created: backupdir.TimeOf(id)})
	}
	return p, nil
}

// chooseChains fills in the chains of a removal.
func chooseChains(ctx context.Context, r offsite.Remote, removal offsite.Removal, choose chainChoice) error {
	own, others, err := r.Owned(ctx, removal.UUID, removal.Identity)
	if err != nil {
		return err
	}
	if others > 0 {
		api.Warn(ctx, api.WarnOther, "", "chains of another cluster, which stay: %d", others)
	}
	chains, err := choose(ctx, r, own)
	for _, chain := range chains {
		removal.Chains[chain.Dir] = chain.IDs
	}
	return err
}

// onlyRemoteGuest returns the UUID that a request means in a remote.
func (k deleter) onlyRemoteGuest(ctx context.Context, r offsite.Remote, guest string) (uuid string, _ error) {
	current, err := k.present(ctx, guest)
	if err != nil {
		return "", err
	}
	all, err := r.Guests(ctx)
	if err != nil {
		return "", err
	}

	_, isUUID := parse.UUID(guest)
	var holders []holder
	for _, g := range all {
		if isUUID && g.UUID != guest {
			continue
		}
		name, err := r.Name(ctx, g)
		if err != nil && !isUUID {
			return "", api.Errorf(api.KindOf(err), "cannot determine whether guest %s was named %s: %v; specify a UUID", g.UUID, guest, err)
		}
		if name == "" {
			name = g.Label
		}
		if g.UUID == current || backupdir.Answers(guest, g.Label, name, g.UUID) {
			holders = append(holders, holder{name, g.UUID})
		}
	}
	if len(holders) == 0 {
		return "", backups.NoBackup(k.Deps, r.Path, guest, "")
	}
	return holders[0].uuid, k.checkUnambiguous(ctx, r.Path, guest, current, holders)
}

// place returns the directory or remote from which a plan removes backups.
func (p directoryPlan) place() string {
	if len(p.Dirs) > 0 {
		return filepath.Dir(p.Dirs[0])
	}
	return p.Remote
}
