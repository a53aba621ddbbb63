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

// planFile checks that a disk in a file can be copied and adds it to the plan.
func (k mover) planFile(ctx context.Context, p *movePlan, d *moveDisk, disk domain.Disk, to destination) (err error) {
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
	content, err := k.movableFile(ctx, *p, d, disk)
	if err == nil && !p.running() && len(content.Backing) > 0 {
		d.Declare, err = k.AdmitDisk(ctx, disk)
	}
	if err != nil {
		return err
	}
	return k.planCopy(ctx, p, d, content, to)
}

// reopenFile repeats the checks of a source file when the move starts.
func (k mover) reopenFile(ctx context.Context, p movePlan, d *moveDisk) (storage.Volume, error) {
	dom, running, err := k.Local().Find(d.Users[0].Guest)
	if err != nil {
		return storage.Volume{}, err
	}
	for _, disk := range dom.Disks {
		if disk.Target == d.target() && k.locate(disk.Source) == d.Volume && deps.FormatOf(disk.Source) == d.Format && running == p.running() {
			return k.movableFile(ctx, p, d, disk)
		}
	}
	return storage.Volume{}, deps.InUse("guest %s was started, stopped or changed after the command was submitted; repeat the command", dom.Name)
}

// movableFile is movable for a file.
func (k mover) movableFile(ctx context.Context, p movePlan, d *moveDisk, disk domain.Disk) (storage.Volume, error) {
	content := storage.Volume{Volume: model.Volume{Size: d.Size}, Declared: true}
	content.HeaderErr = k.ReadFileImage(ctx, &content, d.File, disk)
	content.Uses, content.Incomplete = k.fileUses(ctx, d.File, p.running())
	op := storage.MoveLive
	if !p.running() {
		if op = storage.Move; content.Image.Encrypted() { // qemu-img could not rebase it
			op |= storage.Relocate
		}
		d.Rebase = content.Check(storage.Relocate) != nil
	}
	err := cmp.Or(content.Check(op), soleUser(content, p.running()))
	if err == nil && !p.running() {
		err = k.sourceFile("", *d).idle(ctx, "")
	}
	if err != nil {
		return content, err
	}
	return content, k.convertible(ctx, p, d, content)
}

// soleUser refuses an image that is more than one disk of one guest. No lock would keep its users apart in a file.
func soleUser(content storage.Volume, running bool) error {
	first, _ := content.Use(api.PartDisk)
	for _, u := range content.Uses {
		switch {
		case u.Part != api.PartDisk, u.UUID == "": // see redefinable
		case u.UUID != first.UUID, u.Host == first.Host && u.Target != first.Target:
			return deps.InUse("%s %s, and %s; detach it from one of them first", content.Name(), storage.Describe(first), storage.Describe(u))
		case u.Running && !running:
			return deps.InUse("%s %s; run the command there", content.Name(), storage.Describe(u))
		}
	}
	return nil
}

// planDestFile checks the file to be created.
func (k mover) planDestFile(ctx context.Context, p movePlan, d *moveDisk, content storage.Volume, path string) (err error) {
	if err := soleUser(content, p.running()); err != nil {
		return err
	}
	// The bytes of a volume include the unused space behind its image.
	d.Rewrite = !p.running() && !d.fromFile() && d.Format == deps.FormatQcow2 && len(content.Image.Header.Options) == 0 && deps.Convertible(content, false) == nil
	switch { // how much of a volume holds data is unknown
	case d.fromFile():
		d.room = d.File.Allocated
	case d.Format == deps.FormatRaw && d.ToFormat == deps.FormatRaw:
		d.room = d.Size
	}
	need := d.room
	for _, other := range p.Disks {
		need += other.room
	}
	d.Target, err = k.UserFiles().PlanFile(ctx, path, need, true)
	d.Dest = d.Target.Path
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
func (k mover) warnLocal(ctx context.Context, d moveDisk) {
	for _, u := range d.Users {
		if e, _ := k.Registry.Lookup(u.UUID); d.toFile() && e.Guest != nil && e.Guest.HA != nil && gueststate.Local(filepath.Dir(k.Resolver.Root+d.Dest)) {
			api.Warn(ctx, api.WarnProtection, k.Host, "%s is on local storage, so no other host can restart guest %s", d.Dest, u.Guest)
		}
	}
}
