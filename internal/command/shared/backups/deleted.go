package backups

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/userfiles"
)

// RecordDeletion stores that a guest has been deleted, if the cluster has a policy and the guest has backups. After a failure, which
// is a warning, the backups stay for good.
func RecordDeletion(ctx context.Context, d deps.Deps, key, name, uuid string) {
	const action = "record the deletion, so the guest's backups do not expire"
	stored, err := d.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, action, err)
	if err != nil || len(stored.Policies) == 0 {
		return
	}
	places := placesOf(ctx, d, stored, userfiles.BackupQuery{Guest: name, UUID: uuid})
	if len(places) == 0 {
		return
	}
	deletion := policy.Deletion{Name: name, At: d.Clock.Latest(ctx), Places: places}
	_, err = d.BackupStore().UpdatePolicies(ctx, key, func(stored policy.Document) { stored.Deleted[uuid] = deletion })
	tolerate.Warn(ctx, action, err)
}

// placesOf returns the known directories that have backups of a guest, and the remotes to which the policies may have copied any.
// The directory of a policy also counts if it cannot be read.
func placesOf(ctx context.Context, d deps.Deps, stored policy.Document, q userfiles.BackupQuery) map[string][]string {
	known, err := listKnown(command.WithRoot(ctx, true), d, q) // only root sets a policy
	tolerate.Warn(ctx, "look for the guest's backups, so they do not expire", err)
	places := map[string][]string{}
	isUnreadable := map[string]bool{}
	for _, one := range known {
		isUnreadable[one.Dir] = one.Problem != ""
		if len(one.IDs[q.UUID]) > 0 {
			places[one.Dir] = []string{}
		}
	}
	for name, p := range stored.Policies {
		if isUnreadable[p.Dir] {
			places[p.Dir] = []string{}
		}
		mayBeCopied := places[p.Dir] != nil || stored.Guests[q.UUID].Runs[name].Copied != ""
		if p.CopyTo != "" && mayBeCopied {
			places[p.CopyTo] = []string{}
		}
	}
	return places
}

// CancelDeletion withdraws the record that a guest was deleted, because it exists again. After a failure, which is a warning, the
// host that defines the guest does so later.
func CancelDeletion(ctx context.Context, d deps.Deps, uuid string) {
	known, err := d.Policies().ReadIfListed(ctx)
	tolerate.Log(ctx, "look for the record of the guest's deletion", err)
	update(ctx, d, known, func(stored policy.Document) bool {
		_, isRecorded := stored.Deleted[uuid]
		delete(stored.Deleted, uuid)
		return isRecorded
	})
}

// MarkDeleted adds to the listed backups of one guest in a place when the guest was deleted, and when they expire. They correspond
// to the entries of the catalog.
func MarkDeleted(stored policy.Document, place string, catalog backupdir.Catalog, listed []api.Backup) {
	for i, entry := range catalog {
		if deletion := stored.Deleted[entry.UUID]; deletion.CoversAll(catalog) {
			listed[i].GuestDeleted = deletion.At
			listed[i].Expires = stored.Expiry(entry.Manifest, place)
		}
	}
}
