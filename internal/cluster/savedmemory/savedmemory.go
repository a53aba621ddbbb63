// Package savedmemory lets the saved memory of a guest resume only on the disks that it left.
//
// A running guest has a unique stamp in its metadata, which libvirt copies into every image. When a save has ended the
// run, each writable volume gets a mark with that stamp, as an LV tag, before its lock is released. The next writer
// voids the mark before its first write. An image resumes if each of its writable volumes has its mark.
package savedmemory

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// Options are the dependencies of a Guard.
type Options struct {
	Guests      env.Guests
	Gate        gate.Store
	Runs        running.Runs
	Dir         string // for the runs; it must outlive the daemon, but not the host's boot
	Proc        string // mount point of procfs
	ManagedSave string // libvirt's directory
	// EndReason is crash.Finder.EndReason.
	EndReason func(guest string) string
	// Command finds the journalled command whose holds have a key.
	Command func(ctx context.Context, key string) (journal.Entry, bool, error)
}

// Guard maintains stamps and marks, and decides restores. It is safe for concurrent use.
type Guard struct {
	Options

	e    *engine.Engine
	runs *runs
	wake env.Flag // raised when due has grown

	mu       sync.Mutex
	restores map[string]restore // by UUID, between the restore and prepare hooks
	due      map[string]bool    // UUIDs of the guests that may need a stamp
}

// New creates the guard of a host. It is one of the engine's Collaborators.
func New(e *engine.Engine, o Options) *Guard {
	return &Guard{Options: o, e: e, runs: &runs{dir: o.Dir}, wake: make(env.Flag, 1), restores: map[string]restore{}, due: map[string]bool{}}
}

// writerHolds returns the holds through which an owner can write to disks.
func (g *Guard) writerHolds(owner string) []model.Hold {
	return slices.DeleteFunc(g.e.Holds.HoldsBy(owner), func(h model.Hold) bool {
		return !h.Role.Writes() || h.Phase == model.PhaseEnding || h.Target().LV == model.RecordLV(owner)
	})
}
