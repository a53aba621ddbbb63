// Package snapshot implements the snapshots of guests. Their record is on the shared storage, and contains the intent
// of an unfinished command, so that any host can complete or undo it.
package snapshot

import (
	"context"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/sequence"
)

// base is what the command types share.
type base struct{ deps.Deps }

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindSnapshotCreate, Access: deps.Members, Kind: creation{switcher{base{d}}, new(sync.Map)}.declare(),
			Recovery:  deps.Recovery{Intent: Recover},
			Redefines: true,
		},
		{
			Name: api.KindSnapshotRevert, Access: deps.Members, Kind: reversion{switcher{base{d}}}.declare(),
			Recovery:  deps.Recovery{Intent: Recover},
			Redefines: true,
		},
		{
			Name: api.KindSnapshotRollback, Access: deps.Members, Kind: rollback{sequence.Runner{Deps: d}}.declare(),
			Recovery:  deps.RecoveredAs(api.KindSnapshotCreate, api.KindSnapshotRevert),
			Redefines: true,
		},
		{
			Name: api.KindSnapshotDelete, Access: deps.Members, Kind: deletion{base{d}}.declare(),
			Recovery:  deps.Recovery{Intent: Recover},
			Redefines: true,
		},
		{
			Name: api.KindSnapshotPrune, Access: deps.Members, Kind: pruning{sequence.Runner{Deps: d}}.declare(),
			Recovery:  deps.RecoveredAs(api.KindSnapshotDelete),
			Redefines: true,
		},
		{
			Name: api.KindSnapshotRepair, Access: deps.Members, Kind: repair{switcher{base{d}}}.declare(),
			Recovery:  deps.RecoveredAs(api.KindSnapshotCreate, api.KindSnapshotRevert),
			Redefines: true,
		},
	}
}

// releaseHolds releases the holds of a command that goes on to acquire others. The engine deactivates open volumes later.
func (k base) releaseHolds(ctx context.Context, key string) error {
	err := k.Engine.ReleaseHolds(ctx, key)
	if api.KindOf(err) == api.KindInUse {
		return nil
	}
	return err
}

func addNotes(a *kind.Attempt, notes []string) {
	for _, note := range notes {
		a.Note("%s", note)
	}
}

// storedNote returns clauses in the form in which plans and records keep them: each after the separator that joins it to a result.
func storedNote(clauses ...string) string {
	var text strings.Builder
	for _, clause := range clauses {
		text.WriteString("; " + clause)
	}
	return text.String()
}
