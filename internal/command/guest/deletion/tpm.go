package deletion

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// keepsData reports whether anything stays that the guest may have encrypted. A template or a medium is not its work.
func (p plan) keepsData(dom *domain.Domain) bool {
	return slices.ContainsFunc(p.Images, func(im image) bool {
		if isDoomed(im) {
			return false
		}
		if im.Disk == "" || dom == nil { // a detached disk, or a snapshot layer
			return true
		}
		i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == im.Disk })
		isWritten := i >= 0 && dom.Disks[i].Role.Writes()
		isTop := im.What != "snapshot layer"
		return isWritten && isTop
	})
}

// planKeptState returns the directory for the TPM state that may unlock what a deletion keeps, or "" if there is none.
func (k deleter) planKeptState(ctx context.Context, p plan, dom *domain.Domain) (string, error) {
	hasTPM := dom == nil || len(dom.TPMs) > 0 // without a definition, the snapshots tell
	if !hasTPM || !p.keepsData(dom) {
		return "", nil
	}
	if err := k.Registry.States().Fetch(ctx, p.Guest); err != nil {
		return "", err
	}
	state, err := k.unlockingState(ctx, p)
	if err != nil || len(state) == 0 {
		return "", err
	}
	return k.Registry.States().KeptDir(p.UUID, p.Guest), nil
}

// unlockingState returns the TPM state of a guest with its UEFI variables. If libvirt has deleted it, that of the current
// snapshot is the newest.
func (k deleter) unlockingState(ctx context.Context, p plan) (gueststate.Bundle, error) {
	state, err := k.Registry.States().Unlocking(p.UUID, p.Guest)
	if err != nil || len(state) > 0 {
		return state, err
	}

	rec, err := k.Records().Read(ctx, p.UUID, "")
	if errors.Is(err, record.ErrNone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	tree, err := record.Snapshots.Read(rec)
	if err != nil {
		return nil, err
	}
	if current := tree.Find(tree.Current); current != nil && current.State[gueststate.TPM].Exists() {
		return current.State, nil
	}
	return nil, nil
}

// keepState stores the planned state on the hosts that define the guest. After a crash, the state may be gone already.
func (k deleter) keepState(ctx context.Context, p plan) error {
	if p.KeptState == "" {
		return nil
	}
	state, err := k.unlockingState(ctx, p)
	if err != nil || len(state) == 0 {
		return err
	}
	missed, err := k.Registry.States().KeepDeleted(ctx, p.UUID, p.Guest, state, p.Hosts)
	api.WarnMissed(ctx, missed, "take the TPM state from "+k.Host)
	return err
}

// keptStateNote says where the TPM state is kept, and how to use it.
func keptStateNote(dir, host string) string {
	return fmt.Sprintf("its TPM state may unlock the disks that stay, so it is kept on %s in %s; "+
		"to use it, run 'cp -aT %s %s/swtpm/UUID' before the first start of the guest with that UUID",
		host, dir, api.Quote(dir+"/"+gueststate.TPM), gueststate.LibvirtDir)
}
