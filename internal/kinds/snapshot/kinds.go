// Package snapshot implements the snapshots of guests. Their record is on the shared storage, and contains the intent
// of an unfinished command, so that any host can settle it.
package snapshot

import (
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/kinds/kit"
)

// base is what the command types share.
type base struct{ kit.Deps }

// Kinds returns the command types of this package by name.
func Kinds(d kit.Deps) map[string]command.Kind {
	return map[string]command.Kind{
		api.KindSnapshotCreate: kit.Typed(creation{switcher{base{d}}, new(sync.Map)}),
		api.KindSnapshotRevert: kit.Typed(reversion{switcher{base{d}}}),
		api.KindSnapshotDelete: kit.Typed(deletion{base{d}}),
		api.KindSnapshotRepair: kit.Typed(repair{switcher{base{d}}}),
	}
}
