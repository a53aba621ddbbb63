package withvolumes

import (
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/prereq"
)

// sees answers callSees. It reports which of the source's images this host has.
func (r *receiver) sees(ctx context.Context, _ string, query prereq.Query) ([]bool, error) {
	var seen []bool
	for _, need := range query.Needs {
		same, err := r.seesImage(ctx, need)
		if err != nil {
			return nil, err
		}
		seen = append(seen, same)
	}
	return seen, nil
}

// seesImage reports whether this host has the very volume or file that a need describes.
func (r *receiver) seesImage(ctx context.Context, need prereq.Need) (bool, error) {
	same, err := migrate.Prerequisites(r.Deps).Sees(ctx, need)
	if err != nil {
		return false, err
	}

	isChangingFile := need.Type == prereq.Image && !need.File.Block && need.File.Modified == 0
	if same && isChangingFile {
		return r.isOpenElsewhere(ctx, need.Name)
	}
	return same, nil
}

// isOpenElsewhere reports whether QEMU's lock is visible on a file that a guest is writing. Its modification time cannot
// be compared, and a replicated file system has the same inode numbers.
func (r *receiver) isOpenElsewhere(ctx context.Context, path string) (bool, error) {
	file, err := r.Files.Stat(ctx, path)
	if err != nil {
		return false, refuse.BadRequest("%v", err)
	}

	lockErr := r.Files.Unlocked(ctx, file)
	if kind.IsTransient(ctx, lockErr) {
		return false, lockErr
	}
	return lockErr != nil, nil
}

// place answers callPlace. It checks that the copies can be created, and completes their descriptions. It changes nothing.
func (r *receiver) place(ctx context.Context, _ string, wanted placement) ([]replica, error) {
	placeCopies := r.placeFiles
	if wanted.VG != "" {
		placeCopies = r.placeVolumes
	}
	ctx = command.WithRoot(ctx, wanted.ByRoot)
	if wanted.User != "" {
		ctx = command.WithMember(ctx, command.Member{Name: wanted.User})
	}
	if err := placeCopies(ctx, wanted); err != nil {
		return nil, err
	}

	definitions, err := r.Definitions()
	for _, dom := range definitions {
		for _, replica := range wanted.Copies {
			if !replica.Template && refersTo(dom, replica) {
				return nil, refuse.InUse("the definition of guest %s already refers to %s and could start from the incomplete copy; "+
					"undefine it on %s, or specify another destination", dom.Name, replica.name(), r.Host)
			}
		}
	}
	return wanted.Copies, err
}

// placeVolumes completes the copies in place, and checks that the VG has room for all of them.
func (r *receiver) placeVolumes(ctx context.Context, wanted placement) error {
	extentSize, free, err := r.Engine.ExtentSize(ctx, wanted.VG)
	if err != nil {
		return err
	}

	var needed int64
	for i := range wanted.Copies {
		replica := &wanted.Copies[i]
		if err := r.placeVolume(ctx, replica, extentSize); err != nil {
			return err
		}
		needed += replica.Space
	}
	if needed > free {
		return r.Sizer().NoRoom(ctx, wanted.VG, needed, free)
	}
	return nil
}

// placeVolume plans a new volume for a copy. A volume that already has its name is accepted only if both are templates.
func (r *receiver) placeVolume(ctx context.Context, replica *replica, extentSize int64) error {
	existing, err := r.Engine.Lookup(ctx, replica.Volume)
	if inventory.IsGone(err) {
		return r.sizeNewVolume(ctx, replica, extentSize)
	}
	if err != nil {
		return err
	}

	if replica.Template && existing.Template() {
		reuse(replica, existing.Size)
		return managedlv.CheckCurrent(existing)
	}
	if err := managedlv.CheckComplete(existing); err != nil {
		return err
	}
	return copies.Taken(existing, "specify another volume group")
}

// sizeNewVolume sets the size of the volume for a copy, and the number of bytes to send to it.
func (r *receiver) sizeNewVolume(ctx context.Context, replica *replica, extentSize int64) error {
	if copyplan.IsThin(replica.Tags) && !replica.Template {
		replica.Length = copyplan.RoundUp(replica.Space, chunkSize)
		virtualSize := model.Volume{Tags: replica.Tags}.TaggedSize()
		space, err := r.Sizer().ThinSize(ctx, managedlv.VGOf(replica.Volume), virtualSize, replica.Length)
		if err != nil {
			return err
		}
		replica.Space = space
		return nil
	}

	replica.Space = copyplan.RoundUp(replica.Space, extentSize)
	if replica.Template || replica.Format == storage.Raw {
		replica.Length = replica.Space
	} else {
		replica.Length = min(replica.Space, copyplan.RoundUp(replica.Size, chunkSize)) // a qcow2 file can end within its last cluster
	}

	if replica.Mirrored && replica.growth() > 0 {
		return refuse.BadRequest("QEMU needs a destination of the same size, but %s would be %d bytes larger to fill its last extent; "+
			"extend the disk by that amount with %s, or shut down the guest", replica.Volume, replica.growth(), api.Advise("virsh blockresize"))
	}
	return nil
}

// placeFiles completes the copies in place, and checks that the directory has room for all of them.
func (r *receiver) placeFiles(ctx context.Context, wanted placement) error {
	if len(wanted.Copies) == 0 { // still report a mistyped directory
		_, err := r.UserFiles().PlanFile(ctx, filepath.Join(wanted.Dir, ".virtlvm"), 0, true)
		return err
	}

	var reserved int64
	for i := range wanted.Copies {
		replica := &wanted.Copies[i]
		if err := r.placeFile(ctx, replica, reserved); err != nil {
			return err
		}
		reserved += replica.Space
	}
	return nil
}

// placeFile plans the file for a copy, given the bytes that are reserved for the earlier ones. A file that already has
// its name is accepted only for a template.
func (r *receiver) placeFile(ctx context.Context, replica *replica, reserved int64) error {
	target, err := r.UserFiles().PlanFile(ctx, replica.File.Path, reserved+replica.Space, true)
	nameIsTaken := api.KindOf(err) == api.KindInUse
	if replica.Template && nameIsTaken {
		existing, err := r.UserFiles().SourceFile(ctx, replica.File.Path)
		if err != nil {
			return err
		}
		target.Path = existing.Path
		reuse(replica, existing.Size)
	} else if err != nil {
		return err
	}

	replica.File = target
	return nil
}

// reuse plans the comparison with an existing template of a size. A guest sees all of a raw one.
func reuse(replica *replica, size int64) {
	replica.Exists = true
	replica.Space = 0
	if replica.Format == storage.Raw {
		replica.Length = max(replica.Size, size)
	}
}

// growth is the number of bytes that a raw disk gains on a volume.
func (r replica) growth() int64 {
	if r.Volume == "" || r.Format != storage.Raw {
		return 0
	}
	return r.Space - r.Size
}
