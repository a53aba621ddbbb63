package node

import (
	"path/filepath"

	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/engine/env"
)

func (n *Node) newMemory(guests env.Guests) *savedmemory.Guard {
	paths := n.Config().Paths
	return savedmemory.New(n.Engine, savedmemory.Options{
		Guests:      guests,
		Dir:         filepath.Join(paths.RunDir, "stamps"),
		Proc:        paths.Proc,
		ManagedSave: paths.ManagedSave,
		EndReason:   n.crashes().EndReason,
		Command:     n.Store.EntryByKey,
	})
}
