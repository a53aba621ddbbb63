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
	if dom != nil && slices.ContainsFunc(dom.Drives, func(d domain.Drive) bool { return isNetworkDisk(dom, d) }) {
		return true
	}
	return slices.ContainsFunc(p.Images, func(im image) bool {
		if isDoomed(im) {
			return false
		}
		if im.Disk == "" || dom == nil { // a detached disk, or a snapshot layer
			return true
		}
		return im.What == "disk" && slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == im.Disk && d.Drive() })
	})
}

// isNetworkDisk reports whether a drive is a disk without an image on this host.
func isNetworkDisk(dom *domain.Domain, drive domain.Drive) bool {
	hasImage := slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == drive.Target })
	return drive.Device != "cdrom" && !drive.Empty && !hasImage
}

// spareTPMVolume keeps a volume with TPM state if that may unlock a disk that stays.
func (p plan) spareTPMVolume(dom *domain.Domain) {
	i := slices.IndexFunc(p.Images, func(im image) bool { return im.Disk == gueststate.TPM && isDoomed(im) })
	if i >= 0 && p.keepsData(dom) {
		p.Images[i].Stays = "it has the TPM state, which may unlock the disks that stay"
		p.Images[i].Zero = false
	}
}

// planKeptState returns the directory for the TPM state that may unlock what a deletion keeps, or "" if there is none.
func (k deleter) planKeptState(ctx context.Context, p plan, dom *domain.Domain) (string, error) {
	hasTPM := dom == nil || len(dom.TPMs) > 0 // without a definition, the snapshots tell
	if !hasTPM || !p.keepsData(dom) {
		return "", nil
	}
	runsHere := p.stopFirst != "" // so this host has the newest state
	if !runsHere {
		if err := k.Registry.States().Fetch(ctx, p.Guest); err != nil {
			return "", err
		}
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
		"to use it, run %s before the first start of the guest with that UUID",
		host, dir, api.Advise("cp -aT %s %s/swtpm/UUID", dir+"/"+gueststate.TPM, gueststate.LibvirtDir))
}
