package offsite

import (
	"context"
	"slices"

	"virtlvm/internal/api"
)

// Removal deletes whole chains of a guest, in the same order of files as an expiry. After a crash, every backup that is still listed
// is complete, and a new Removal finds what is left of the chains.
type Removal struct {
	UUID string `json:"uuid"`
	Identity
	// Chains has the IDs of the backups in each chain to delete, by its directory. A chain that has gained another stays.
	Chains map[string][]string `json:"chains"`
}

// Owned returns the chains of a guest that belong to a cluster, including what an interruption has left of any, and the number of
// the other chains. It fails unless the remote is the one that the cluster knows.
func (r Remote) Owned(ctx context.Context, uuid string, identity Identity) (own Guest, others int, _ error) {
	if identity.Cluster == "" || len(identity.IDs) == 0 {
		return Guest{}, 0, refuse("this cluster has not used %s, so no chain there is its own; to take the chains over, run %s",
			r.Path, api.Advise("virtlvm backup remote accept %s --take-over", r.Path))
	}
	if err := r.Check(ctx, identity); err != nil {
		return Guest{}, 0, err
	}
	guest, err := r.guest(ctx, uuid)
	if err != nil {
		return Guest{}, 0, err
	}
	own = guest.ownedBy(identity.Cluster)
	own.Chains = slices.DeleteFunc(own.Chains, func(chain Chain) bool { return len(chain.removable()) == 0 })
	return own, len(guest.foreign(identity.Cluster)), nil
}

// Remove lists the chains again, because their owner and content may have changed since the plan. It counts only the cluster's own
// backups.
func (r Remote) Remove(ctx context.Context, removal Removal) (result api.BackupPruneResult, _ error) {
	own, _, err := r.Owned(ctx, removal.UUID, removal.Identity)
	if err != nil {
		return result, err
	}
	for _, chain := range own.Chains {
		planned, isPlanned := removal.Chains[chain.Dir]
		hasGrown := slices.ContainsFunc(chain.IDs, func(id string) bool { return !slices.Contains(planned, id) })
		if !isPlanned || hasGrown {
			result.Kept += len(chain.IDs)
			continue
		}
		if err := r.deleteAll(ctx, chain, chain.removable()); err != nil {
			return result, err
		}
		result.Removed += len(chain.IDs)
		result.Freed += chain.removableSize()
	}
	return result, r.Flush()
}

func (c Chain) removableSize() (bytes int64) {
	for _, name := range c.removable() {
		for _, version := range c.files[name] {
			bytes += version.Size
		}
	}
	return bytes
}
