// Package snapshot implements the snapshots of guests. Their record is on the shared storage, and contains the intent
// of an unfinished command, so that any host can settle it.
package snapshot

import (
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// base is what the command types share.
type base struct{ deps.Deps }

// Kinds returns the command types of this package by name.
func Kinds(d deps.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindSnapshotCreate: deps.Typed(creation{switcher{base{d}}, new(sync.Map)}),
		api.KindSnapshotRevert: deps.Typed(reversion{switcher{base{d}}}),
		api.KindSnapshotDelete: deps.Typed(deletion{base{d}}),
		api.KindSnapshotRepair: deps.Typed(repair{switcher{base{d}}}),
	}
}
