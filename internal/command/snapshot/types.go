// Package snapshot implements the snapshots of guests. Their record is on the shared storage, and contains the intent
// of an unfinished command, so that any host can settle it.
package snapshot

import (
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/sequence"
)

// base is what the command types share.
type base struct{ deps.Deps }

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindSnapshotCreate, Access: deps.Members, Kind: deps.Typed(creation{switcher{base{d}}, new(sync.Map)}),
			Recovery: deps.Recovery{Intent: Recover},
		},
		{
			Name: api.KindSnapshotRevert, Access: deps.Members, Kind: deps.Typed(reversion{switcher{base{d}}}),
			Recovery: deps.Recovery{Intent: Recover},
		},
		{
			Name: api.KindSnapshotRollback, Access: deps.Members, Kind: deps.Typed(rollback{sequence.New[rollbackPlan](d)}),
			Recovery: deps.RecoveredAs(api.KindSnapshotCreate, api.KindSnapshotRevert),
		},
		{
			Name: api.KindSnapshotDelete, Access: deps.Members, Kind: deps.Typed(deletion{base{d}}),
			Recovery: deps.Recovery{Intent: Recover},
		},
		{
			Name: api.KindSnapshotRepair, Access: deps.Members, Kind: deps.Typed(repair{switcher{base{d}}}),
			Recovery: deps.RecoveredAs(api.KindSnapshotCreate, api.KindSnapshotRevert),
		},
	}
}
