package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
)

// PassiveScanner returns a scanner that activates no volume.
func (ins *Inspector) PassiveScanner() *storage.Scanner { return ins.scanner(true) }

// checkLink is storage.Scanner.CheckLink for the chain of a disk, unless a guest of this host has the newest tables.
func (ins *Inspector) checkLink(ctx context.Context, s *storage.Scanner, chain []storage.Layer) error {
	if chain[0].Volume == "" || chain[0].Format != storage.Qcow2 {
		return nil
	}
	v, err := ins.Catalog.Lookup(ctx, chain[0].Volume)
	if api.KindOf(err) == api.KindOutOfScope {
		return nil
	}
	if err != nil {
		return err
	}
	running := func(h model.Hold) bool {
		return model.IsGuest(h.Owner) && h.Attempt.Seen && h.Phase != model.PhaseEnding
	}
	if slices.ContainsFunc(ins.Holds.HoldsOf(v.ID), running) {
		return nil
	}
	return s.CheckLink(ctx, v, chain)
}
