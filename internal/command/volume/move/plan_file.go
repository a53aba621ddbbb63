package move

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// longestFileName leaves room in a source's name for suffixSuperseded and a key.
const longestFileName = 160

// planFileSource checks that a disk in a file or on a block device can be copied, and adds it to the plan.
func (k mover) planFileSource(ctx context.Context, plan *movePlan, disk *moveDisk, from guestDisk, to destination) error {
	file, err := k.Files.Stat(ctx, disk.Volume)
	if err != nil {
		return err
	}
	disk.File = file

	format := guestdisk.FormatOf(from.Source)
	switch {
	case format != storage.Raw && format != storage.Qcow2:
		return refuse.Unsupported("%s is not a raw or qcow2 image; shut down the guest and copy it with %s",
			disk.Volume, api.Advise("virtlvm volume import %s VG/LV", disk.Volume))
	case file.Size == 0:
		return refuse.BadRequest("%s is empty; check the image", disk.Volume)
	}
	if file.Device != 0 {
		err = k.planDevice(ctx, disk, from.Disk, to)
	} else {
		err = k.checkRenamable(ctx, *disk, from)
	}
	if err != nil {
		return err
	}

	disk.Size = copyplan.RoundUp(file.Size, copyplan.Sector)
	content, err := k.describeMovableFile(ctx, *plan, disk, from.uuid, from.Disk)
	if err != nil {
		return err
	}
	if !plan.running() && len(content.Backing) > 0 {
		disk.Declare, err = k.Admission().AdmitDisk(ctx, from.Disk)
		if err != nil {
			return err
		}
	}
	return k.planCopy(ctx, plan, disk, content, to)
}

// checkRenamable refuses a source file that could not be superseded.
func (k mover) checkRenamable(ctx context.Context, disk moveDisk, from guestDisk) error {
	if from.onDevice() {
		return refuse.Unsupported("%s is not a block device; shut down the guest and copy it with %s",
			disk.Volume, api.Advise("virtlvm volume import %s VG/LV", disk.Volume))
	}
	if len(filepath.Base(disk.File.Path)) > longestFileName {
		return refuse.Unsupported("the name of %s is longer than %d bytes; rename it first", disk.Volume, longestFileName)
	}
	if _, err := k.Files.Plan(ctx, disk.File.Path+suffixSuperseded, 0, false); err != nil {
		return refuse.BadRequest("%s could not be renamed after the copy: %v", disk.Volume, err)
	}
	return nil
}

// recheckFile repeats the checks of a source file when the move starts, and describes the file as it is now.
func (k mover) recheckFile(ctx context.Context, plan movePlan, disk *moveDisk) (storage.Volume, error) {
	dom, isRunning, err := k.Local().Find(disk.Users[0].Guest)
	if err != nil {
		return storage.Volume{}, err
	}

	for _, device := range dom.Disks {
		if device.Target != disk.target() {
			continue
		}
		sameImage := k.locate(device.Source) == disk.Volume && guestdisk.FormatOf(device.Source) == disk.Format
		if sameImage && isRunning == plan.running() {
			return k.describeMovableFile(ctx, plan, disk, dom.UUID, device)
		}
	}
	return storage.Volume{}, refuse.InUse("guest %s was started, stopped or changed after the command was submitted; repeat the command",
		dom.Name)
}

// describeMovableFile describes a source file and completes the disk's formats, or refuses a move that would lose
// something. For an offline move, it also decides whether the copy is rebased, and requires the file to be idle.
// device is the disk as the guest with the given UUID has it.
func (k mover) describeMovableFile(
	ctx context.Context, plan movePlan, disk *moveDisk, uuid string, device domain.Disk,
) (storage.Volume, error) {
	content := storage.Volume{Volume: model.Volume{Size: disk.Size}, Declared: true}
	content.HeaderErr = k.Sources().ReadFileImage(ctx, &content, disk.File, device)
	if !disk.fromDevice() {
		content.Uses, content.Incomplete = k.fileUses(ctx, disk.File, plan.running())
	} else if err := k.describeDeviceUses(ctx, plan, disk, uuid, &content); err != nil {
		return content, err
	}

	operation := storage.MoveLive
	if !plan.running() {
		// A relative backing path breaks in another directory, so the copy is rebased. qemu-img cannot do that to an
		// encrypted image, for which such a path is refused.
		operation = storage.Move
		if content.Image.Encrypted() {
			operation |= storage.Relocate
		}
		disk.Rebase = content.Check(storage.Relocate) != nil
	}

	if err := content.Check(operation); err != nil {
		return content, err
	}
	if err := checkSoleUser(content, plan.running()); err != nil {
		return content, err
	}
	if !plan.running() {
		if err := k.sourceFile("", *disk).checkIdle(ctx, ""); err != nil {
			return content, err
		}
	}
	return content, k.completeFormats(ctx, plan, disk, content)
}

// checkSoleUser refuses an image that is more than one disk of one guest. No lock would keep its users apart in a file.
// Unless the move is live, it also refuses an image whose guest is running.
func checkSoleUser(content storage.Volume, live bool) error {
	first, _ := content.Use(api.PartDisk)
	for _, use := range content.Uses {
		if use.Part != api.PartDisk {
			continue
		}

		otherGuest := use.UUID != first.UUID
		otherDisk := use.Host == first.Host && use.Target != first.Target
		if otherGuest || otherDisk {
			return refuse.InUse("%s %s, and %s; detach it from one of them first", content.Name(), storage.Describe(first), storage.Describe(use))
		}
		if use.Running && !live {
			return refuse.InUse("%s %s; run the command there", content.Name(), storage.Describe(use))
		}
	}
	return nil
}

// planDestFile checks the file to be created, and records its path and size in the disk.
func (k mover) planDestFile(ctx context.Context, plan movePlan, disk *moveDisk, content storage.Volume, path string) error {
	if err := checkSoleUser(content, plan.running()); err != nil {
		return err
	}

	// The bytes of a volume include the unused space behind its image, so rewrite the image if that loses nothing.
	qcow2Volume := !disk.fromFile() && disk.Format == storage.Qcow2
	canRewrite := !plan.running() && len(content.Image.Header.Options) == 0
	disk.Rewrite = qcow2Volume && canRewrite && copyplan.Convertible(content, false) == nil

	// How much of a volume holds data is unknown, so space is required only for a raw copy of one.
	switch {
	case disk.fromFile():
		disk.room = disk.File.Allocated
	case disk.staysRaw():
		disk.room = disk.Size
	}
	need := disk.room
	for _, other := range plan.Disks {
		need += other.room
	}

	target, err := k.UserFiles().PlanFile(ctx, path, need, true)
	if err != nil {
		return err
	}
	disk.Target = target
	disk.Dest = target.Path
	return nil
}

// fileNote describes what an administrator might not expect of a move from or to a file.
func (d moveDisk) fileNote(content storage.Volume) string {
	var note string
	if growth := d.growth(content, d.room); growth > 0 {
		note = fmt.Sprintf("; the disk grows by %s to a whole number of extents", api.FormatSize(growth))
	}
	if len(content.Backing) > 0 && d.involvesFile() {
		note += fmt.Sprintf("; %s still needs the backing image %s, until it is flattened, as by %s",
			d.Dest, content.Backing[0].Path, blockPull())
	}
	return note
}

// warnLocal warns if a disk of a guest with automatic restart moves to a file that other hosts cannot access.
func (k mover) warnLocal(ctx context.Context, disk moveDisk) {
	if !disk.toFile() {
		return
	}
	for _, user := range disk.Users {
		if k.hasAutomaticRestart(user.UUID) && gueststate.Local(filepath.Dir(k.Resolver.Root+disk.Dest)) {
			api.Warn(ctx, api.WarnProtection, k.Host, "%s is on local storage, so no other host can restart guest %s", disk.Dest, user.Guest)
		}
	}
}
