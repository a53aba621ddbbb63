package activation

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/libvirt/domain"
)

// checkSwitches is layers.CheckStart, except for a guest that arrives running, whose disks are the current ones.
func (aq *Acquirer) checkSwitches(t Request, images []inventory.Image, complete bool) error {
	arriving := func(h model.Hold) bool { return h.Phase == model.PhaseIncoming }
	if t.Incoming || slices.ContainsFunc(aq.Holds.HoldsBy(t.Owner), arriving) {
		return nil
	}
	return layers.CheckStart(aq.Resolver, t.Start(images, complete))
}

// Start describes the start of a request's guest. complete says that images has its whole chains.
func (t Request) Start(images []inventory.Image, complete bool) layers.Start {
	return layers.Start{UUID: t.Owner, Guest: t.Guest, Images: images, Complete: complete, Circumstances: t.Circumstances}
}

// UndecidedSwitches is layers.Guard.Undecided.
func (co *Commands) UndecidedSwitches(ctx context.Context, dom *domain.Domain) (carriers []model.Volume, loss string, _ error) {
	return co.Layers.Undecided(ctx, dom)
}

// ChooseDisks declares the disks of a definition current. The locks that it takes prove that the guest runs nowhere.
func (co *Commands) ChooseDisks(ctx context.Context, key string, dom *domain.Domain) error {
	carriers, _, err := co.Layers.Undecided(ctx, dom)
	if err != nil {
		return err
	}
	if err := co.AcquireAll(ctx, Owner{Key: key}, carriers); err != nil {
		return err
	}
	return co.Layers.Choose(ctx, dom)
}

// CheckRecorded is layers.Guard.CheckRecorded.
func (co *Commands) CheckRecorded(uuid string) error { return co.Layers.CheckRecorded(uuid) }
