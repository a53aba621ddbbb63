package move

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// longestFileName leaves room in a source's name for suffixSuperseded and a key.
const longestFileName = 160

// planFileSource checks that a disk in a file can be copied and adds it to the plan.
func (k mover) planFileSource(ctx context.Context, plan *movePlan, d *moveDisk, disk domain.Disk, to destination) (err error) {
	if d.File, err = k.Files.Stat(ctx, d.Volume); err != nil {
		return err
	}
	switch format := deps.FormatOf(disk.Source); {
	case d.File.Device != 0, format != deps.FormatRaw && format != deps.FormatQcow2:
		return deps.Unsupported("%s is not a raw or qcow2 file; shut down the guest and copy it with 'virtlvm volume import'", d.Volume)
	case d.File.Size == 0:
		return deps.BadRequest("%s is empty; check the image", d.Volume)
	case len(filepath.Base(d.File.Path)) > longestFileName:
		return deps.Unsupported("the name of %s is longer than %d bytes; rename it first", d.Volume, longestFileName)
	}
	if _, err := k.Files.Plan(ctx, d.File.Path+suffixSuperseded, 0, false); err != nil {
		return deps.BadRequest("%s could not be renamed after the copy: %v", d.Volume, err)
	}
	d.Size = deps.RoundUp(d.File.Size, deps.Sector)
	content, err := k.describeMovableFile(ctx, *plan, d, disk)
	if err == nil && !plan.running() && len(content.Backing) > 0 {
		d.Declare, err = k.AdmitDisk(ctx, disk)
	}
	if err != nil {
		return err
	}
	return k.planCopy(ctx, plan, d, content, to)
}

// recheckFile repeats the checks of a source file when the move starts.
func (k mover) recheckFile(ctx context.Context, plan movePlan, d *moveDisk) (storage.Volume, error) {
	dom, running, err := k.Local().Find(d.Users[0].Guest)
	if err != nil {
		return storage.Volume{}, err
	}
	for _, disk := range dom.Disks {
		if disk.Target == d.target() && k.locate(disk.Source) == d.Volume && deps.FormatOf(disk.Source) == d.Format && running == plan.running() {
			return k.describeMovableFile(ctx, plan, d, disk)
		}
	}
	return storage.Volume{}, deps.InUse("guest %s was started, stopped or changed after the command was submitted; repeat the command", dom.Name)
}

// describeMovableFile is movable for a file.
func (k mover) describeMovableFile(ctx context.Context, plan movePlan, d *moveDisk, disk domain.Disk) (storage.Volume, error) {
	content := storage.Volume{Volume: model.Volume{Size: d.Size}, Declared: true}
	content.HeaderErr = k.ReadFileImage(ctx, &content, d.File, disk)
	content.Uses, content.Incomplete = k.fileUses(ctx, d.File, plan.running())
	op := storage.MoveLive
	if !plan.running() {
		if op = storage.Move; content.Image.Encrypted() { // qemu-img could not rebase it
			op |= storage.Relocate
		}
		d.Rebase = content.Check(storage.Relocate) != nil
	}
	err := cmp.Or(content.Check(op), checkSoleUser(content, plan.running()))
	if err == nil && !plan.running() {
		err = k.sourceFile("", *d).checkIdle(ctx, "")
	}
	if err != nil {
		return content, err
	}
	return content, k.settleFormats(ctx, plan, d, content)
}

// checkSoleUser refuses an image that is more than one disk of one guest. No lock would keep its users apart in a file.
func checkSoleUser(content storage.Volume, running bool) error {
	first, _ := content.Use(api.PartDisk)
	for _, use := range content.Uses {
		switch {
		case use.Part != api.PartDisk, use.UUID == "": // see redefinable
		case use.UUID != first.UUID, use.Host == first.Host && use.Target != first.Target:
			return deps.InUse("%s %s, and %s; detach it from one of them first", content.Name(), storage.Describe(first), storage.Describe(use))
		case use.Running && !running:
			return deps.InUse("%s %s; run the command there", content.Name(), storage.Describe(use))
		}
	}
	return nil
}

// planDestFile checks the file to be created.
func (k mover) planDestFile(ctx context.Context, plan movePlan, disk *moveDisk, content storage.Volume, path string) (err error) {
	if err := checkSoleUser(content, plan.running()); err != nil {
		return err
	}
	// The bytes of a volume include the unused space behind its image.
	disk.Rewrite = !plan.running() && !disk.fromFile() && disk.Format == deps.FormatQcow2 && len(content.Image.Header.Options) == 0 && deps.Convertible(content, false) == nil
	switch { // how much of a volume holds data is unknown
	case disk.fromFile():
		disk.room = disk.File.Allocated
	case disk.Format == deps.FormatRaw && disk.ToFormat == deps.FormatRaw:
		disk.room = disk.Size
	}
	need := disk.room
	for _, other := range plan.Disks {
		need += other.room
	}
	disk.Target, err = k.UserFiles().PlanFile(ctx, path, need, true)
	disk.Dest = disk.Target.Path
	return err
}

// fileNote describes what an administrator might not expect of a move from or to a file.
func (d moveDisk) fileNote(content storage.Volume) (note string) {
	if by := d.growth(content, d.room); by > 0 {
		note = fmt.Sprintf("; the disk grows by %s to a whole number of extents", api.FormatSize(by))
	}
	if len(content.Backing) > 0 && (d.fromFile() || d.toFile()) {
		note += fmt.Sprintf("; %s still needs the backing image %s, until 'virtlvm volume flatten' or 'virsh blockpull' copies it in",
			d.Dest, content.Backing[0].Path)
	}
	return note
}

// warnLocal warns if a disk of a guest with automatic restart moves to a file that other hosts cannot access.
func (k mover) warnLocal(ctx context.Context, disk moveDisk) {
	for _, user := range disk.Users {
		if e, _ := k.Registry.Lookup(user.UUID); disk.toFile() && e.Guest != nil && e.Guest.HA != nil && gueststate.Local(filepath.Dir(k.Resolver.Root+disk.Dest)) {
			api.Warn(ctx, api.WarnProtection, k.Host, "%s is on local storage, so no other host can restart guest %s", disk.Dest, user.Guest)
		}
	}
}
