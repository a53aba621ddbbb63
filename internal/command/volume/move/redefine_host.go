package move

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/san/lun"
)

// answerRedefine serves the request of a move on another host. It skips registered guests, which follow the executor's
// definition instead.
func (k mover) answerRedefine(ctx context.Context, _ string, req api.RedefineFileRequest) (api.RedefineAnswer, error) {
	if err := copyplan.CheckFormat(&req.Format, storage.Raw); err != nil {
		return api.RedefineAnswer{}, err
	}
	verifyOnce := lazy.Value(func() error { return k.verifyMove(ctx, req) })
	return k.redefineHere(ctx, req, k.Registry.Registered, verifyOnce)
}

// redefineHere points every definition on this host that uses the source of a move at its destination, except for the
// guests that skip selects. It changes a disk only if verify succeeds. A failure is listed in the answer, unless a
// repetition may help.
func (k mover) redefineHere(
	ctx context.Context, req api.RedefineFileRequest, skip func(uuid string) bool, verify func() error,
) (api.RedefineAnswer, error) {
	var answer api.RedefineAnswer
	definitions, err := k.Definitions()
	if err != nil {
		return answer, refuse.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	definitions = slices.DeleteFunc(definitions, func(dom *domain.Domain) bool { return skip(dom.UUID) })

	for _, dom := range definitions {
		for _, disk := range dom.Disks {
			was, err := k.redefineDisk(ctx, req, dom, disk, verify)
			if was != onOther && kind.IsTransient(ctx, err) {
				return answer, err
			}
			if err != nil {
				failure := fmt.Sprintf("guest %s on %s cannot start until disk %s is changed to %s with %s: %v",
					dom.Name, k.Host, disk.Target, pathOf(req.To), api.Advise("virsh edit"), err)
				answer.Failed = append(answer.Failed, failure)
				continue
			}
			if was == onSource {
				answer.Updated = append(answer.Updated, dom.Name)
			}
			if was == onOther && k.mayBeOnDevice(ctx, req, dom, disk) {
				doubt := fmt.Sprintf("disk %s of guest %s on %s still refers to %s; if that is the same device as %s, "+
					"change it to %s with %s",
					disk.Target, dom.Name, k.Host, k.locate(disk.Source), req.From.Name, pathOf(req.To), api.Advise("virsh edit"))
				answer.Doubts = append(answer.Doubts, doubt)
			}
		}
	}
	return answer, nil
}

// redefineDisk updates one disk of a definition if the move concerns it. Even with an error, it returns where the disk
// was before: onSource, onDest, or onOther if it is not known to be on either.
func (k mover) redefineDisk(
	ctx context.Context, req api.RedefineFileRequest, dom *domain.Domain, disk domain.Disk, verify func() error,
) (was diskAt, err error) {
	moved, err := k.hasMoved(ctx, req, dom.UUID, disk)
	if err != nil {
		return onOther, err
	}
	if !moved {
		if k.locate(disk.Source) != pathOf(req.To) {
			return onOther, nil
		}
		// A pivot or an earlier attempt has changed the disk, but the definition may be unfinished.
		return onDest, k.repoint(ctx, req, dom, disk, false)
	}

	if err := verify(); err != nil {
		return onSource, err
	}
	return onSource, k.repoint(ctx, req, dom, disk, true)
}

// repoint points a disk of a definition at the destination of a move if it isOnSource, and finishes the definition.
func (k mover) repoint(ctx context.Context, req api.RedefineFileRequest, dom *domain.Domain, disk domain.Disk, isOnSource bool) error {
	to := rpc.DiskSource{Path: pathOf(req.To), Format: req.Format}
	hasArrived := func(d domain.Disk) bool { return d.Target == disk.Target && k.locate(d.Source) == to.Path }

	gotLock := false
	change := definition.Moved(func(turn *definition.Turn, now *domain.Domain) error {
		gotLock = true
		if !isOnSource || slices.ContainsFunc(now.Disks, hasArrived) { // the record may have had it
			return nil
		}
		return turn.SetSource(ctx, disk.Target, diskSource(disk.Source), to)
	}, req.To)

	err := k.Editor().Edit(ctx, req.Key, definition.Guest{Name: dom.Name, UUID: dom.UUID}, change)
	if record.Locked(err) && !gotLock { // the data has moved, so the command must not give up
		return refuse.Undetermined("%v", err)
	}
	return err
}

// hasMoved reports whether a disk in the definition of the guest with the given UUID is the source of a move.
func (k mover) hasMoved(ctx context.Context, req api.RedefineFileRequest, uuid string, disk domain.Disk) (bool, error) {
	source := disk.Source
	if !filepath.IsAbs(req.From.Name) {
		return k.GuestDisks().IsAt(source, req.From.Name, model.VolumeID{VG: req.From.VGUUID, LV: req.From.LVUUID})
	}

	// An equal path means the same disk only within the same guest.
	path := k.locate(source)
	if uuid != req.Guest {
		return false, nil
	}
	if req.Device != nil {
		// Hosts can give the name of one device to another, so the target must agree too.
		return disk.Target == req.Target && (path == req.From.Name || k.isDevice(ctx, path, *req.Device)), nil
	}
	if path == req.From.Name {
		return true, nil
	}

	// Under another mount point, the new name of the file identifies it.
	resolved, _ := k.Files.Resolve(ctx, path) //nolint:errcheck // an inaccessible disk is left as it is
	file := hostfile.File{Path: resolved, Inode: req.Inode}
	_, renamed, _ := k.Files.Suffix(ctx, file, suffixSuperseded+req.Key) //nolint:errcheck // an inaccessible disk is left as it is
	return renamed, nil
}

// isDevice reports whether a path is known to lead to a block device with an identity.
func (k mover) isDevice(ctx context.Context, path string, identity api.DeviceIdentity) bool {
	stack, err := lun.Host{}.Stack(k.Host)
	tolerate.Log(ctx, "identify a block device", err) // mayBeOnDevice reports the disk
	device, found := k.deviceAt(ctx, stack, path)
	return found && device.Same(identity)
}

// mayBeOnDevice reports whether a disk that has not followed a move from a block device may still be on that device.
func (k mover) mayBeOnDevice(ctx context.Context, req api.RedefineFileRequest, dom *domain.Domain, disk domain.Disk) bool {
	if req.Device == nil || dom.UUID != req.Guest {
		return false
	}
	path := k.locate(disk.Source)
	if disk.Target == req.Target {
		return strings.HasPrefix(path, "/dev/")
	}
	return k.isDevice(ctx, path, *req.Device)
}

// verifyMove checks a peer's request against the storage. A source volume must be superseded or gone, and a destination
// volume must exist.
func (k mover) verifyMove(ctx context.Context, req api.RedefineFileRequest) error {
	if !filepath.IsAbs(req.From.Name) {
		if err := k.verifySuperseded(ctx, req.From.Name); err != nil {
			return err
		}
	}
	if filepath.IsAbs(req.To) {
		return k.verifyDestFile(ctx, req)
	}
	_, err := k.Engine.Lookup(ctx, req.To)
	return err
}

func (k mover) verifySuperseded(ctx context.Context, name string) error {
	volume, err := k.Engine.Lookup(ctx, name)
	if err != nil {
		return ignoreNotFound(err)
	}
	if !volume.HasTag(model.TagSuperseded) {
		return refuse.InUse("%s is not tagged %s", volume.Name(), model.TagSuperseded)
	}
	return nil
}

// verifyDestFile accepts a destination file that this host cannot see, because the guest then cannot start here. It
// refuses another file with that name.
func (k mover) verifyDestFile(ctx context.Context, req api.RedefineFileRequest) error {
	file, err := k.Files.Stat(ctx, req.To)
	if api.KindOf(err) == api.KindNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	if file.Inode != req.ToInode || file.Device != 0 {
		return refuse.InUse("%s is a different file on %s; remove that file first", req.To, k.Host)
	}
	return nil
}
