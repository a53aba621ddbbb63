package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeResize implements volume.resize. Apart from a job that may zero the added space, Finish does all the work and
// can be repeated.
//
// Steps:
//  1. Start undoes an extension that a failed host has left unfinished, and acquires a volume that is to shrink.
//  2. Finish acquires the volume unless a running guest holds it, and repeats the checks under that lock. It applies the
//     request to the size that it finds there, and stores the result as the final plan.
//  3. It extends the volume, or reduces a raw one. If added space is to be zeroed, the volume is tagged as incomplete
//     and as being extended from before the extension until the zeros are written.
//  4. It resizes the disk of a running guest through libvirt, or an idle qcow2 image with qemu-img.
//  5. It updates the tagged size of a thin volume.
//
// Commit point: the change that a guest sees, which is the end of step 3 for an idle raw volume, and otherwise step 4.
// Only a failure to zero takes an extension back, and only if no guest runs with the volume.
//
// After a crash: before the commit point the data is intact, and the volume may be larger than its disk. The executor
// repeats Finish, which does what is missing, unless the command has been cancelled and has changed nothing. If the host
// fails during the zeroing, the tags keep guests from starting. The executor frees the added space and removes the tags when
// it returns, and so does the next 'guest start' (Recover) or resize on any host. A shrink
// continues only if the command has held the volume without interruption, because another user may have written to its end.
type volumeResize struct{ deps.Deps }

// resizePlan is the stored plan.
type resizePlan struct {
	api.ResizeArgs // Size is the absolute virtual size in bytes; Add and Subtract are resolved
	ID             model.VolumeID
	Old            int64 // size of the volume before
	Room           int64 // size that the volume needs; 0 in the plans of older releases
	Retained       bool  // this host retained the lock without a user
	// Resumes is set if a failed host has left an extension of the volume unfinished.
	Resumes bool `json:"resumes,omitempty"`
	// From is the virtual size before; 0 in the plans of older releases.
	From int64 `json:"from,omitempty"`
	// Relative is set if the request names an amount to add or subtract.
	Relative bool `json:"relative,omitempty"`
	// Provisional is set until the plan has been checked under the lock. The command has changed no size until then.
	Provisional bool `json:"provisional,omitempty"`

	lossDetail string // for Explain
}

type resizeRun = kind.Run[resizePlan]

func (k volumeResize) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ResizeArgs, resizePlan]{
		Brief: true,
		Place: func(ctx context.Context, args api.ResizeArgs) (string, error) {
			return k.Locking().HomeOf(ctx, args.Volume), nil // that host has the guest's secrets and backing files
		},
		Plan:      k.Plan,
		Explain:   k.Explain,
		Work:      kind.Always(kind.Work[resizePlan]{Start: k.start, Status: k.status, Finish: k.finish, Cancel: k.cancel}),
		Judge:     k.judge,
		Unplanned: func(args api.ResizeArgs) resizePlan { return resizePlan{ResizeArgs: args} },
		Result:    func(_ context.Context, r *resizeRun) any { return r.Plan.result() },
	})
}

func (k volumeResize) Plan(ctx context.Context, args api.ResizeArgs) (plan command.Plan, err error) {
	if args.Subtract && (args.Add || !args.Shrink) {
		return command.Plan{}, refuse.BadRequest("subtract requires shrink, and cannot be combined with add")
	}
	err = k.afterOthers(ctx, "", args.Volume, func() error {
		plan, err = k.planNow(ctx, args)
		return err
	})
	return plan, err
}

// planNow plans for the present size of the volume.
func (k volumeResize) planNow(ctx context.Context, args api.ResizeArgs) (command.Plan, error) {
	volume, err := k.Engine.Lookup(ctx, args.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	args.Volume = volume.Name()
	plan := resizePlan{ResizeArgs: args, ID: volume.ID, Relative: args.Add || args.Subtract, Provisional: true}

	// Start undoes an interrupted extension, so the checks must see neither its space nor its tags.
	var unfinished int64
	key := Interrupted(volume)
	if volume.HasTag(model.TagExtending + key) {
		plan.Resumes = true
		oldSize, _ := sizeBefore(volume, key)
		volume = withoutTags(volume, extensionTags(key, oldSize))
		unfinished = max(0, volume.Size-oldSize)
	}
	volume.Size -= unfinished
	plan.Old = volume.Size
	if err := refuse.InvalidZeroing(plan.Zeroing); err != nil {
		return command.Plan{}, err
	}
	if err := managedlv.CheckCurrent(volume); err != nil {
		return command.Plan{}, err
	}

	user, err := k.GuestDisks().UserOf(volume)
	if err != nil {
		return command.Plan{}, err
	}
	content, err := k.resizable(ctx, volume, plan.Format)
	if err != nil {
		return command.Plan{}, err
	}
	targets := []command.Target{command.VolumeTarget(volume, false)}
	if user != nil {
		targets = append(targets, command.GuestTarget(user.UUID, user.Guest))
	} else if err := k.checkIdle(ctx, volume, content); err != nil {
		return command.Plan{}, err
	}

	plan.Format = content.Image.Format
	plan.From = content.VirtualSize()
	plan.Retained = k.retained(volume)
	if err := k.planSize(ctx, &plan, content, user, unfinished); err != nil {
		return command.Plan{}, err
	}

	var mustStop string
	if plan.Shrink && user != nil && command.AssumesStop(ctx) {
		mustStop = user.Guest
		user = nil
	}
	if err := checkDirection(plan, content, user); err != nil {
		return command.Plan{}, err
	}

	note := fmt.Sprintf("the disk on %s gets a size of %s", plan.Volume, api.FormatSize(plan.Size))
	if plan.Shrink {
		details := k.describeLoss(ctx, plan, content)
		note = strings.Join(append([]string{note + ", and any data beyond that is lost"}, details...), "; ")
		plan.lossDetail = strings.Join(details, "; ")
	}
	return command.Plan{Targets: targets, Record: plan, Once: true, Notes: []string{note}, Stop: command.RequiredStop{Guest: mustStop}}, nil
}

// Explain describes an extension by an amount so that its confirmation holds for any size.
func (volumeResize) Explain(_ context.Context, d *command.Description, plan resizePlan) error {
	volume := command.VolumeObject(plan.Volume, plan.ID)
	from := api.FormatSize(plan.From)
	to := api.FormatSize(plan.Size)
	if plan.Relative && !plan.Shrink {
		d.Change(volume, "size", "its present size", api.FormatSize(plan.Size-plan.From)+" more").Detail = "from " + from + " to " + to
		return nil
	}

	d.Change(volume, "size", from, to)
	if plan.Shrink {
		d.Lose(volume, "the data beyond "+to).Detail = plan.lossDetail
	}
	return nil
}

// describeLoss names the guest of a disk that shrinks, and says how much data its qcow2 image has beyond the new size.
func (k volumeResize) describeLoss(ctx context.Context, plan resizePlan, content storage.Volume) (details []string) {
	if use, found := content.Use(api.PartDisk); found {
		details = append(details, fmt.Sprintf("it is disk %s of guest %s", use.Target, use.Guest))
	}
	if content.Image.Format != storage.Qcow2 {
		return details
	}
	beyond, err := storage.MappedBeyond(k.Sizer().Reader(ctx, content.Volume), plan.Size)
	tolerate.Warn(ctx, "determine the data beyond the new size", err)
	if beyond > 0 {
		details = append(details, "at least "+api.FormatSize(beyond)+" of data is allocated beyond the new size")
	}
	return details
}

// withoutTags returns a copy of a volume that lacks some tags.
func withoutTags(volume model.Volume, tags []string) model.Volume {
	volume.Tags = slices.DeleteFunc(slices.Clone(volume.Tags), func(tag string) bool { return slices.Contains(tags, tag) })
	return volume
}

// retained reports whether this host has a retained lock on a volume.
func (k volumeResize) retained(volume model.Volume) bool {
	return slices.ContainsFunc(k.Engine.HoldsOf(volume.ID), func(hold model.Hold) bool {
		return hold.Owner == model.OwnerRetained && hold.Phase == model.PhaseHeld
	})
}

// resizable describes a volume, or refuses it unless its size may change.
func (k volumeResize) resizable(ctx context.Context, volume model.Volume, format string) (storage.Volume, error) {
	content, err := k.Sources().Describe(ctx, volume, format, storage.Grow)
	if err != nil {
		return storage.Volume{}, err
	}
	if volume.HasTag(model.TagShared) {
		return storage.Volume{}, refuse.Unsupported("%s is a template and may be active on several hosts, "+
			"but resizing requires an exclusive lock; run %s first",
			volume.Name(), api.Advise("virtlvm volume template --undo %s", volume.Name()))
	}
	return content, nil
}

// checkIdle returns nil if this host can lock a volume that no guest runs with here, and has the secret to open its image.
func (k volumeResize) checkIdle(ctx context.Context, volume model.Volume, content storage.Volume) error {
	if err := k.Engine.Free(ctx, activation.Owner{}, volume, model.RoleWritable); err != nil {
		return err
	}
	_, err := passphrase(ctx, k.Deps, content, "resize")
	return err
}

// planSize makes the size absolute and checks the room for it. user is nil if no guest runs with the volume. unfinished is
// the space of an interrupted extension, which becomes free.
func (k volumeResize) planSize(
	ctx context.Context, plan *resizePlan, content storage.Volume, user *guestdisk.User, unfinished int64,
) error {
	currentSize := content.VirtualSize()
	sumTooLarge := plan.Add && plan.Size > copyplan.MaxSize-currentSize
	if plan.Size <= 0 || plan.Size > copyplan.MaxSize || sumTooLarge {
		return refuse.BadRequest("invalid size of %d bytes; the size must be positive and at most 4 EiB", plan.Size)
	}
	if plan.Add {
		plan.Size += currentSize
		plan.Add = false
	}
	if plan.Subtract {
		if plan.Size >= currentSize {
			return refuse.BadRequest("cannot shrink %s by %s: its size is %s",
				content.Name(), api.FormatSize(plan.Size), api.FormatSize(currentSize))
		}
		plan.Size = currentSize - plan.Size
		plan.Subtract = false
	}
	free, err := k.planRoom(ctx, plan, content)
	if err != nil {
		return err
	}
	free += unfinished

	if currentSize == plan.Size && user != nil { // an earlier command may have failed to notify the guest
		if capacity, err := k.Virt.Capacity(ctx, user.UUID, user.Target); err == nil {
			currentSize = capacity
		}
	}
	plan.Shrink = plan.Shrink && currentSize > plan.Size // a planned extension never turns into a shrink

	if currentSize == plan.Size && !plan.Resumes {
		return refuse.BadRequest("the size of %s is already %s", content.Name(), api.FormatSize(currentSize))
	}
	if added := plan.Room - content.Size; added > free {
		return k.Sizer().NoRoom(ctx, content.VG, added, free)
	}
	return nil
}

// planRoom rounds the plan's size, sets its Room to the space that this size needs, and returns the free space of the VG.
func (k volumeResize) planRoom(ctx context.Context, plan *resizePlan, content storage.Volume) (free int64, err error) {
	extent, free, err := k.Engine.ExtentSize(ctx, content.VG)
	if err != nil {
		return 0, err
	}
	header := content.Image.Header

	if plan.Format == storage.Raw { // the disk is the whole volume, apart from a LUKS header
		plan.Room = copyplan.RoundUp(plan.Size+header.Keys.Length, extent)
		plan.Size = plan.Room - header.Keys.Length
		return free, nil
	}

	plan.Size = copyplan.RoundUp(plan.Size, copyplan.Sector)
	if content.Thin() { // only the tables grow
		tables := copyplan.EmptySize(qemuimg.ImageSpec{Size: plan.Size, Options: header.Options}) + managedlv.Mebibyte
		imageEnd := k.Sizer().ImageEnd(ctx, content.Volume)
		plan.Room = max(content.Size, copyplan.RoundUp(imageEnd+tables, extent))
		return content.VGFree, nil
	}

	room, err := k.Sizer().VolumeSize(ctx, storage.Qcow2, plan.Size, 1, header.Options...)
	if err != nil {
		return 0, err
	}
	if header.Snapshots > 0 { // they keep the space that they have
		room = max(room, content.Size+plan.Size-header.Size)
	}
	plan.Room = copyplan.RoundUp(room+copyplan.KeySpace(content.Image), extent)
	return free, nil
}

// checkDirection refuses what is unsafe about a shrink, or about growing back over a backing image.
func checkDirection(plan resizePlan, content storage.Volume, user *guestdisk.User) error {
	currentSize := content.VirtualSize()
	if plan.Size >= currentSize {
		if user == nil && mayUncoverBacking(content) {
			return refuse.Unsupported("%s is smaller than its backing image, whose data would reappear; resize it while its guest runs",
				content.Name())
		}
		return nil
	}

	if !plan.Shrink {
		return refuse.BadRequest("shrinking %s from %s to %s discards the data at its end; "+
			"specify --shrink if the guest no longer uses that space",
			content.Name(), api.FormatSize(currentSize), api.FormatSize(plan.Size))
	}
	if user != nil {
		return refuse.InUse("cannot shrink %s while guest %s is running; shut down the guest first", content.Name(), user.Guest)
	}
	return content.Check(storage.Shrink)
}

// mayUncoverBacking reports whether an image is smaller than its backing image, and qemu-img would have to enlarge it
// without opening the chain.
func mayUncoverBacking(content storage.Volume) bool {
	if len(content.Backing) == 0 || copyplan.Openable(content.Backing) {
		return false
	}
	return content.Backing[0].Header.Size > content.VirtualSize()
}

// start acquires a volume that may shrink; Finish does the rest.
func (k volumeResize) start(ctx context.Context, r *resizeRun) error {
	if r.Plan.Resumes {
		if err := k.endInterrupted(ctx, r.Plan.Volume); err != nil {
			return err
		}
	}
	if !r.Plan.Shrink {
		return nil
	}
	_, err := k.acquire(ctx, r.Key, r.Plan)
	return err
}

// endInterrupted ends the command that Plan has found interrupted, unless that has happened since.
func (k volumeResize) endInterrupted(ctx context.Context, name string) error {
	volume, err := k.Engine.Lookup(ctx, name)
	if err != nil {
		return err
	}
	if Interrupted(volume) == "" {
		return nil
	}
	return finishInterrupted(ctx, k.Deps, volume)
}

func (k volumeResize) status(ctx context.Context, r *resizeRun) (command.Status, error) {
	return k.Zeroer().ZeroingStatus(ctx, r.Key, r.Plan.Old, r.Plan.Room), nil
}
