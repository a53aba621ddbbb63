package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// admit checks the header that the guests of the destination will read, and plans the update of their declared chains.
func (k volumeCopy) admit(ctx context.Context, p *deps.CopyPlan, dst storage.Volume) error {
	uses := slices.DeleteFunc(slices.Clone(dst.Uses), func(u api.VolumeUse) bool { return u.Part != api.PartDisk || u.Format != deps.FormatQcow2 })
	var backing []api.Image
	if p.Bytewise() && (len(uses) > 0 || dst.Format() == deps.FormatQcow2) {
		chain, err := k.sourceChain(ctx, *p)
		if err == nil {
			p.Admitted, err = k.Admit(ctx, chain, 1)
		}
		if err != nil {
			return err
		}
		for _, l := range chain[1:] {
			backing = append(backing, l.Image)
		}
	}
	for _, u := range uses {
		if agrees(u, backing) {
			continue
		}
		_, down, err := k.Engine.Membership(ctx, dst.VG)
		switch {
		case err != nil:
			return err
		case u.UUID == "", p.Bytewise() && p.Admitted == nil:
			return deps.Unsupported("%s %s and declares a backing chain that a copy of %s may not have; change or detach that disk first", dst.Name(), storage.Describe(u), p.Source)
		case len(down) > 0 && !k.Registered(u.UUID):
			return deps.InUse("the copy changes the backing chain of guest %s, which may also be defined on %s; start that host, or register the guest", u.Guest, down[0])
		}
		p.Redeclare = true
	}
	return nil
}

// sourceChain reads the source as a qcow2 image, whatever its declared format.
func (k volumeCopy) sourceChain(ctx context.Context, p deps.CopyPlan) ([]storage.Layer, error) {
	chain, err := k.Engine.Chain(ctx, domain.Disk{Source: domain.Source{Path: deps.Device(p.Source), Format: deps.FormatQcow2}})
	if err != nil && (len(chain) > 1 || !errors.Is(err, storage.ErrFormat)) {
		return nil, deps.BadRequest("cannot check the backing chain of %s: %v", p.Source, err)
	}
	return chain, nil
}

// readmit repeats the check under the lock of the source.
func (k volumeCopy) readmit(ctx context.Context, p deps.CopyPlan) error {
	if p.Admitted == nil {
		return nil
	}
	chain, err := k.sourceChain(ctx, p)
	if err != nil {
		return err
	}
	return deps.StillAdmitted(chain, p.Admitted)
}

// agrees reports whether a disk declares nothing that contradicts a backing chain.
func agrees(u api.VolumeUse, backing []api.Image) bool {
	if !u.ChainEnd {
		backing = backing[:min(len(backing), len(u.Backing))]
	}
	return slices.EqualFunc(u.Backing, backing, func(a, b api.Image) bool { return a.Path == b.Path })
}

// redeclared is an overwritten volume that stays incomplete until its guests declare its new backing chain.
type redeclared struct {
	dest.Overwritten
	backing []api.Image
}

func (d redeclared) Commit(ctx context.Context) (lost string, _ error) {
	state, v, err := d.State(ctx)
	if err != nil {
		return "", err
	}
	if state == dest.Incomplete {
		switch stale, err := d.Redeclare(ctx, v, d.backing); {
		case deps.Retryable(ctx, err):
			return "", err
		case err != nil:
			return fmt.Sprint("cannot declare its backing chain: ", err), nil
		case stale:
			return "not every definition has its new backing chain", nil
		}
	}
	return d.Overwritten.Commit(ctx)
}
