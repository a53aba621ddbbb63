package move

import (
	"bytes"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lun"
)

// planDevice is the part of planFileSource for a block device. device is the disk as the guest has it.
func (k mover) planDevice(ctx context.Context, disk *moveDisk, device domain.Disk, to destination) error {
	if to.dir != "" {
		return refuse.Unsupported("disk %s is on the block device %s, which can move only to a volume group; specify --to-vg",
			device.Target, disk.Volume)
	}
	if device.Device == "lun" {
		return refuse.Unsupported("disk %s passes SCSI commands to %s, which a volume cannot take; "+
			"change device='lun' to device='disk' with %s, and restart the guest", device.Target, disk.Volume, api.Advise("virsh edit"))
	}

	stack, err := lun.Host{}.Stack(k.Host)
	if err != nil {
		return err
	}
	identity, err := stack.Identify(disk.File.Device, disk.File.Path)
	if err != nil {
		return err
	}
	identity.Path = disk.Volume
	disk.Device = &deviceFacts{Identity: identity}
	return k.checkNotManagedPV(ctx, stack, *disk)
}

// checkNotManagedPV refuses a device that stores a managed VG. A guest may well keep a VG of its own on its disk.
func (k mover) checkNotManagedPV(ctx context.Context, stack lun.Stack, disk moveDisk) error {
	const labelArea = 4 * copyplan.Sector
	start, err := k.Files.Read(ctx, disk.File, 0, labelArea)
	if err != nil || !bytes.Contains(start, []byte("LABELONE")) {
		return err
	}

	managed, err := k.Engine.ManagedVGs(ctx, "")
	if err != nil {
		return err
	}
	pvs, err := k.LUNs.PVs(ctx)
	if err != nil {
		return err
	}
	for _, pv := range pvs {
		device, found := k.deviceAt(ctx, stack, pv.Device.Path)
		if found && slices.Contains(managed, pv.VG) && device.Overlaps(disk.Device.Identity) {
			return refuse.InUse("%s is a physical volume of the volume group %s, which a guest must not write; detach that disk",
				disk.Volume, pv.VG)
		}
	}
	return nil
}

// describeDeviceUses fills in the guests that depend on a source device, and refuses a device that a host uses itself. While an
// offline move is planned, it also records the activity of the hosts. uuid is that of the disk's guest.
func (k mover) describeDeviceUses(ctx context.Context, plan movePlan, disk *moveDisk, uuid string, content *storage.Volume) error {
	survey := k.surveyDevice(ctx, api.DeviceQuery{Device: disk.Device.Identity, Guest: uuid})
	content.Uses = survey.uses
	content.Incomplete = survey.incomplete

	isPlanned := len(disk.Users) > 0
	if !isPlanned && !plan.running() {
		disk.Device.Activity = survey.activity
	}
	return survey.refusal
}

// checkLiveDevice refuses a live move for which a source device would have to grow; see growDisk.
func (k mover) checkLiveDevice(ctx context.Context, plan *movePlan, disk moveDisk, content storage.Volume) error {
	isMirroredDevice := disk.fromDevice() && plan.running()
	if !isMirroredDevice || disk.growth(content, disk.room) == 0 {
		return nil
	}
	vg := managedlv.VGOf(disk.Dest)
	extent, _, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return err
	}

	remedy := "shut down the guest"
	if !content.Image.Encrypted() {
		remedy += ", or specify --to-format qcow2"
	}
	refusal := refuse.BadRequest("the size of the disk on %s (%d bytes) is not a multiple of the extent size of %s (%d bytes), "+
		"and QEMU copies a running guest's disk only to one of the same size; %s",
		disk.Volume, content.VirtualSize(), vg, extent, remedy)
	return plan.refuseLive(ctx, refusal)
}
