package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// libvirt does not report which disks 'virsh migrate --copy-storage-*' will copy. However, the destination's QEMU
// locks exactly those images for writing when it exports them over NBD. That precedes the started hook, and the source
// copies nothing unless that hook succeeds (qemuMigrationDstPrepareActive).

// copyGrant starts the ID of a grant whose copy the destination must verify. The ID is journalled with the holds, so
// the obligation survives a restart.
const copyGrant = "VERIFYCOPY"

func refuseCopy(guest, why string) error {
	return api.Errorf(api.KindUnsupported, "guest %s is being migrated with --copy-storage, %s; use %s (or --to-dir DIR) instead",
		message.Quote(guest), why, api.Advise("virtlvm guest move %s --to-host HOST --to-vg VG", guest))
}

// admitCopy returns the prefix of the grant for a migration, or refuses a storage copy that cannot be verified.
func (src *Source) admitCopy(ctx context.Context, g running.Guest, req api.LendRequest) (prefix string, err error) {
	if g.Job.Flags&flagsCopyDisks == 0 || req.CopyChecked {
		return "", nil
	}
	d, err := domain.ParseStatus(g.XML)
	if err != nil {
		return "", err
	}
	resolver, others := src.Preflight.Disks.Resolver, false
	for _, disk := range d.Disks {
		if !disk.Drive() || disk.Role == model.RoleReadOnly {
			continue
		}
		ref, _, err := resolver.Resolve(disk.Source)
		if err != nil {
			return "", err
		}
		holds := src.Holds.HoldsBy(g.UUID)
		i := slices.IndexFunc(holds, func(h model.Hold) bool { return h.Name == ref.VG+"/"+ref.LV || h.Volume.DMUUID() == ref.DMUUID })
		if i < 0 {
			others = true
		} else if !exportable(ctx, resolver.Root+"/dev/"+holds[i].Name, disk.Source) {
			return "", refuseCopy(g.Name, "which could damage "+holds[i].Name+": only raw images, and qcow2 images without bitmaps and lazy refcounts, are safe")
		}
	}
	if !others {
		return "", refuseCopy(g.Name, "which would copy its volumes onto themselves")
	}
	return copyGrant, nil
}

// exportable reports whether a second QEMU leaves an image unchanged when it opens it for writing. It would repair
// lazy refcounts and update the bitmap directory before the started hook could intervene.
func exportable(ctx context.Context, path string, s domain.Source) bool {
	if s.Format != storage.Qcow2 {
		return s.Format == storage.Raw || s.Format == ""
	}
	h, err := storage.ReadHeader(ctx, path, s.Format)
	isUnderstood := err == nil && !s.Sliced && h.Unrecognised == ""
	isWrittenAtOpen := h.Bitmaps > 0 || slices.Contains(h.Options, "lazy_refcounts=on")
	return isUnderstood && !isWrittenAtOpen
}

// CheckCopiedDisks refuses, in the started hook, a migration that would copy a shared volume onto itself.
func (dst *Destination) CheckCopiedDisks(ctx context.Context, t activation.Request) error {
	holds, err := dst.exposedHolds(t.Owner)
	if err != nil || len(holds) == 0 {
		return err
	}
	switch volume, err := dst.copiedVolume(t.Owner, holds); {
	case err != nil:
		return dst.refuseStarted(ctx, t, fmt.Sprintf("but the disks to be copied cannot be determined (%v)", err))
	case volume != "":
		return dst.refuseStarted(ctx, t, "which would copy "+volume+" onto itself unless --migrate-disks lists only the local disks")
	}
	return nil
}

// exposedHolds returns the holds on the volumes that an incoming storage copy could overwrite.
func (dst *Destination) exposedHolds(uuid string) ([]model.Hold, error) {
	holds := dst.Holds.HoldsBy(uuid)
	var shareable []model.Hold
	for _, h := range holds {
		incoming := h.Phase == model.PhaseIncoming
		if incoming && strings.HasPrefix(h.Grant.ID, copyGrant) {
			return holds, nil
		}
		if !incoming && h.Role == model.RoleShareable {
			shareable = append(shareable, h)
		}
	}
	if len(shareable) == 0 { // libvirt refuses to copy a read-only disk
		return nil, nil
	}
	// A guest without an exclusive lock arrives without a grant, so only its job shows the copy.
	snap, err := dst.Guests.Observe()
	if job := snap.ByUUID[uuid].Job; job.Async != running.JobIn || job.Flags&flagsCopyDisks == 0 {
		return nil, err
	}
	return shareable, nil
}

func (dst *Destination) refuseStarted(ctx context.Context, t activation.Request, why string) error {
	err := refuseCopy(t.Guest, why)
	dst.History.AddStep(ctx, t.Owner, model.StepFailed, err.Error())
	return err
}

// copiedVolume names a held volume that the incoming QEMU is prepared to overwrite, if there is one.
func (dst *Destination) copiedVolume(uuid string, holds []model.Hold) (string, error) {
	snap, err := dst.Guests.Observe()
	if err != nil {
		return "", err
	}
	targets, err := dst.Guests.WriteLocked(snap.ByUUID[uuid].PID)
	if len(targets) == 0 { // without any lock, the absence of one proves nothing
		return "", cmp.Or(err, errors.New("QEMU has locked no image"))
	}
	for _, h := range holds {
		if copied, err := targets.Contains(dst.Resolver.Disks.Resolver.Root + "/dev/" + h.Name); copied || err != nil {
			return h.Name, err
		}
	}
	return "", nil
}
