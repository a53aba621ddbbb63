package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// admit checks the header that the guests of the destination will read, and plans the update of their declared chains.
func (k volumeCopy) admit(ctx context.Context, plan *copies.Plan, destination storage.Volume) error {
	var qcow2Disks []api.VolumeUse
	for _, use := range destination.Uses {
		if use.Part == api.PartDisk && use.Format == storage.Qcow2 {
			qcow2Disks = append(qcow2Disks, use)
		}
	}

	// Only a bytewise copy takes over the header of the source, and with it a backing chain.
	var backing []api.Image
	readAsQcow2 := len(qcow2Disks) > 0 || destination.Format() == storage.Qcow2
	if plan.Method().Verbatim() && readAsQcow2 {
		chain, err := k.sourceChain(ctx, *plan)
		if err != nil {
			return err
		}
		plan.Admitted, err = k.Admission().Admit(ctx, chain, 1)
		if err != nil {
			return err
		}
		for _, layer := range chain[1:] {
			backing = append(backing, layer.Image)
		}
	}

	for _, disk := range qcow2Disks {
		if agreesWithChain(disk, backing) {
			continue
		}
		if err := k.checkRedeclarable(ctx, *plan, destination, disk); err != nil {
			return err
		}
		plan.Redeclare = true
	}
	return nil
}

// checkRedeclarable returns nil if every definition of a disk on the destination can be given the backing chain of the copy.
func (k volumeCopy) checkRedeclarable(ctx context.Context, plan copies.Plan, destination storage.Volume, disk api.VolumeUse) error {
	_, downHosts, err := k.Engine.Membership(ctx, destination.VG)
	if err != nil {
		return err
	}

	chainUndeclarable := plan.Method().Verbatim() && plan.Admitted == nil
	if disk.UUID == "" || chainUndeclarable {
		return refuse.Unsupported("%s %s and declares a backing chain that a copy of %s may not have; change or detach that disk first",
			destination.Name(), storage.Describe(disk), plan.Source)
	}
	if len(downHosts) > 0 && !k.Registry.Registered(disk.UUID) {
		return refuse.InUse("the copy changes the backing chain of guest %s, which may also be defined on %s; "+
			"start that host, or register the guest", disk.Guest, downHosts[0])
	}
	return nil
}

// sourceChain reads the source as a qcow2 image, whatever its declared format. A source that is not such an image is no error.
func (k volumeCopy) sourceChain(ctx context.Context, plan copies.Plan) ([]storage.Layer, error) {
	source := domain.Source{Path: managedlv.Device(plan.Source), Format: storage.Qcow2}
	chain, err := k.Engine.Chain(ctx, domain.Disk{Source: source})
	sourceIsNotQcow2 := len(chain) <= 1 && errors.Is(err, storage.ErrFormat)
	if err != nil && !sourceIsNotQcow2 {
		return nil, refuse.BadRequest("cannot check the backing chain of %s: %v", plan.Source, err)
	}
	return chain, nil
}

// readmit verifies, under the lock of the source, that its chain is still the one that admit has accepted.
func (k volumeCopy) readmit(ctx context.Context, plan copies.Plan) error {
	if plan.Admitted == nil {
		return nil
	}
	chain, err := k.sourceChain(ctx, plan)
	if err != nil {
		return err
	}
	return userfiles.StillAdmitted(chain, plan.Admitted)
}

// agreesWithChain reports whether a disk declares nothing that contradicts a backing chain.
func agreesWithChain(disk api.VolumeUse, backing []api.Image) bool {
	if !disk.ChainEnd { // the definition leaves the rest of the chain to the headers
		backing = backing[:min(len(backing), len(disk.Backing))]
	}
	return slices.EqualFunc(disk.Backing, backing, func(a, b api.Image) bool { return a.Path == b.Path })
}

// redeclared is an overwritten volume that stays incomplete until its guests declare its new backing chain.
type redeclared struct {
	dest.Overwritten
	backing []api.Image
}

// Commit implements dest.Dest.
func (d redeclared) Commit(ctx context.Context) (lost string, err error) {
	state, volume, err := d.State(ctx)
	if err != nil {
		return "", err
	}

	if state == dest.Incomplete {
		stale, err := d.Declarations().Redeclare(ctx, d.Work.Key, volume, d.backing)
		if kind.IsTransient(ctx, err) {
			return "", err
		}
		if err != nil {
			return fmt.Sprint("cannot declare its backing chain: ", err), nil
		}
		if stale {
			return "not every definition has its new backing chain", nil
		}
	}
	return d.Overwritten.Commit(ctx)
}
