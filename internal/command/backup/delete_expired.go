package backup

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
)

// expiry is what has ended of the backups of a deleted guest in one place.
type expiry struct {
	stored   policy.Document
	uuid     string
	place    string
	policies []string // whose time has passed
}

// planExpired deletes the backups that the policies no longer keep of a deleted guest.
func (k deleter) planExpired(ctx context.Context, a api.BackupDeleteArgs) (command.Plan, error) {
	e, err := k.expiryOf(ctx, a.Guest, cmp.Or(a.Remote, a.Dir))
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkGone(ctx, e); err != nil {
		return command.Plan{}, err
	}

	var p directoryPlan
	if a.Remote != "" {
		p, err = k.planChains(ctx, a, e.chains)
	} else {
		p, err = k.planExpiredDirectory(ctx, e)
	}
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	p.Expired = e.policies
	p.guest = e.deletion().Name
	return p.encodeRemoval(e.place)
}

func (e expiry) deletion() policy.Deletion { return e.stored.Deleted[e.uuid] }

// expiryOf refuses unless the time of at least one policy has certainly passed.
func (k deleter) expiryOf(ctx context.Context, uuid, place string) (expiry, error) {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return expiry{}, err
	}
	deletion, isRecorded := stored.Deleted[uuid]
	if !isRecorded {
		return expiry{}, refuse.BadRequest("there is no record that a guest with the UUID %s was deleted, so its backups stay", uuid)
	}
	clock, err := k.Clock.Read(ctx)
	if err != nil {
		return expiry{}, err
	}

	e := expiry{stored: stored, uuid: uuid, place: place}
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		if ends := deletion.EndOf(stored.Policies[name], place); !ends.IsZero() && clock.Reached(deletion.At, ends) {
			e.policies = append(e.policies, name)
		}
	}
	if len(e.policies) == 0 {
		return expiry{}, refuse.BadRequest("no backup of the deleted guest %s has expired in %q; see %s",
			deletion.Name, place, api.Advise("virtlvm backup list %s", uuid))
	}
	return e, nil
}

// checkGone refuses unless every host answers that it lacks the guest.
func (k deleter) checkGone(ctx context.Context, e expiry) error {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: e.uuid})
	if err := cmp.Or(err, all.Err()); err != nil {
		return err
	}
	if len(all.Copies) > 0 {
		return refuse.InUse("%s has the deleted guest %s again, so its backups stay", all.Copies[0].Host, e.deletion().Name)
	}
	if len(all.Down) > 0 {
		return refuse.InUse("%s is down and may define the deleted guest %s, so its backups stay; "+
			"start that host or, if it is gone, run %s", all.Down[0], e.deletion().Name, api.Advise("virtlvm host remove %s", all.Down[0]))
	}
	return nil
}

// among returns the backups that have expired. One whose manifest is unreadable never does.
func (e expiry) among(all backupdir.Catalog) (backupdir.Catalog, error) {
	if unknown := all.Where(backupdir.Entry.Unknown); len(unknown) > 0 {
		return nil, unknown[0].Problem
	}
	if !e.deletion().CoversAll(all) {
		return nil, nil
	}
	return all.Where(func(entry backupdir.Entry) bool {
		isOfGuest := entry.Readable() && entry.UUID == e.uuid
		return isOfGuest && slices.Contains(e.policies, entry.Policy) && !e.stored.Expiry(entry.Manifest, e.place).IsZero()
	}), nil
}

// chains is a chainChoice: those in which every backup has expired.
func (e expiry) chains(ctx context.Context, r offsite.Remote, own offsite.Guest) ([]offsite.Chain, error) {
	all := r.Catalog(ctx, own)
	expired, err := e.among(all)
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(own.Chains), func(chain offsite.Chain) bool {
		inChain := func(entry backupdir.Entry) bool { return entry.Dir == chain.Dir }
		return !e.deletion().CoversAll(all) || len(expired.Where(inChain)) < len(chain.IDs)
	}), nil
}

func (k deleter) planExpiredDirectory(ctx context.Context, e expiry) (directoryPlan, error) {
	if _, _, err := k.BackupRoots().BackupMount(ctx, e.place, e.stored.Policies[e.policies[0]].Mount); err != nil {
		return directoryPlan{}, err
	}
	name := e.deletion().Name
	found, err := k.BackupRoots().Find(ctx, e.place, userfiles.BackupQuery{Guest: name, UUID: e.uuid})
	if err != nil {
		return directoryPlan{}, err
	}
	if len(found.Own) == 0 {
		return directoryPlan{Dirs: []string{filepath.Join(e.place, backupdir.NamesakeDir(name, e.uuid))}, UUID: e.uuid}, nil
	}

	repo := found.Own[0]
	ids, err := repo.IDs(ctx)
	if err != nil {
		return directoryPlan{}, err
	}
	all, err := repo.Catalog(ctx, ids)
	if err != nil {
		return directoryPlan{}, err
	}
	expired, err := e.among(all)
	if err != nil {
		return directoryPlan{}, err
	}
	if len(expired) == 0 {
		return directoryPlan{Dirs: []string{repo.Path}, UUID: e.uuid, Kept: len(ids)}, nil
	}
	keep := backupdir.Retention{UUID: e.uuid}
	for _, entry := range expired {
		keep.Delete = append(keep.Delete, entry.ID)
	}
	return k.removalPlan(ctx, repo, name, keep, 0)
}

// noteRemoval brings the record of a deleted guest up to date.
func (k directoryCommand) noteRemoval(ctx context.Context, r *directoryRun, kept int) {
	p := r.Plan
	if kept > 0 && p.Expired == nil {
		return
	}
	known, err := k.Policies().ReadIfListed(ctx)
	if err != nil {
		backups.WarnStatus(ctx, err)
		return
	}
	if _, isRecorded := known.Deleted[p.UUID].Places[p.place()]; !isRecorded {
		return
	}
	backups.UpdateStatus(ctx, k.Deps, r.Command, func(stored policy.Document) {
		stored.NoteExpired(p.UUID, p.place(), p.Expired)
		if kept == 0 {
			stored.NoteEmptied(p.UUID, p.place())
		}
	})
}
