package snapshot

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// keepTPM keeps the TPM state that the pending revert to snap replaces, if a disk keeps its data: the snapshot's TPM may lack the key
// to it. It can be repeated.
func (k base) keepTPM(ctx context.Context, guest *subject, snap *chain.Snapshot) error {
	if !hasTPM(guest.dom) {
		return nil
	}
	if len(guest.Pending.Dropped) == 0 && !keepsDisk(guest.dom, snap) {
		return nil
	}

	states := k.Registry.States()
	tolerate.Log(ctx, "fetch the newest state of a guest", states.Fetch(ctx, guest.Guest)) // a host that is missed sets its own aside
	note, err := states.KeepTPM(guest.UUID, guest.Guest, guest.Pending.Command, snap.State[gueststate.TPM])
	if note != "" && err == nil {
		api.Warn(ctx, api.WarnState, k.Host, "a disk of guest %s is not reverted, so %s", guest.Guest, note)
	}
	return err
}

func hasTPM(dom *domain.Domain) bool { return dom != nil && len(dom.TPMs) > 0 }

// keepsDisk reports whether a guest writes a disk that is not in a snapshot.
func keepsDisk(dom *domain.Domain, snap *chain.Snapshot) bool {
	return slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool {
		return disk.Drive() && disk.Role.Writes() && snap.Disks[disk.Target] == ""
	})
}
