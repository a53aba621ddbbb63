package node

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

func (n *Node) newMemory(guests env.Guests) *savedmemory.Guard {
	paths := n.Config().Paths
	return savedmemory.New(n.Engine, savedmemory.Options{
		Guests:      guests,
		Gate:        gate.StoreIn(paths.RunDir),
		Runs:        running.RunsIn(paths.StateDir),
		Dir:         model.DirStamps.Path(paths.RunDir),
		Proc:        paths.Proc,
		ManagedSave: paths.ManagedSave,
		EndReason:   n.crashes().EndReason,
		Command:     n.commandOf,
	})
}

// commandOf returns the command whose holds have a key.
func (n *Node) commandOf(ctx context.Context, key string) (journal.Entry, bool, error) {
	origin, sequence, valid := command.ParseKey(key)
	if !valid {
		return journal.Entry{}, false, nil
	}
	return n.Store.EntryOf(ctx, origin, sequence)
}
