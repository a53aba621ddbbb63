package node

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/disk/storage"
)

// redeclare is layers.Links.Redeclare.
func (n *Node) redeclare(ctx context.Context, v model.Volume, unflushed *storage.UnflushedError) error {
	_, err := n.Deps().Declarations().Redeclare(ctx, definition.NoCommand, v, unflushed.Images())
	return err
}

func (n *Node) checkSource(ctx context.Context, v model.Volume) error {
	return foreign.CheckStart(ctx, n.Files(), v)
}
