package withvolumes

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// planDisk adds the images of a disk down to the last one that the destination lacks. An overlay stores the path of its
// backing image, so it is copied whenever that is.
func (pl *planner) planDisk(ctx context.Context, disk domain.Disk) error {
	isOptionalMedium := disk.Source.Optional && disk.Role == model.RoleReadOnly
	if !disk.Drive() || isOptionalMedium {
		return nil
	}

	chain, chainErr := pl.Engine.Chain(ctx, disk) // an incomplete chain matters only if something is copied
	volumes, needs, err := pl.identify(ctx, disk, chain)
	if err != nil {
		return err
	}
	if len(needs) == 0 {
		return nil
	}

	seen, err := pl.askSeen(ctx, needs)
	if err != nil {
		return err
	}
	if pl.matchSelection(disk, chain[0]) {
		seen[0] = false
	}
	toCopy := layersToCopy(seen)
	if toCopy == 0 {
		pl.plan.Shared = append(pl.plan.Shared, disk.Target)
		return nil
	}
	if chainErr != nil {
		return refuse.BadRequest("%v; check the image and its declared format", chainErr)
	}

	for depth := range toCopy {
		var tags []string
		backing, hasBackingTag := volumes[depth].HasTagOf(model.TagBacking)
		if hasBackingTag && depth == toCopy-1 {
			tags = []string{model.TagBacking + backing} // the backing volume stays where it is
		}

		source := storage.Volume{Volume: volumes[depth], Image: chain[depth], Backing: chain[depth+1:]}
		template := !isWritten(disk, depth)
		if err := pl.addImage(ctx, disk, source, template, tags); err != nil {
			return err
		}
	}
	return nil
}

func ofDisk(target string, err error) error {
	return api.Errorf(api.KindOf(err), "disk %s: %v", target, err)
}

// layersToCopy counts the layers of a chain from the top down to the last one that the destination does not see.
func layersToCopy(seen []bool) int {
	count := len(seen)
	for count > 0 && seen[count-1] {
		count--
	}
	return count
}

// isWritten reports whether the guest writes the layer of a disk at a depth.
func isWritten(disk domain.Disk, depth int) bool {
	return depth == 0 && disk.Role != model.RoleReadOnly
}

// matchSelection reports whether --disk asks for a copy even if both hosts have access. It removes the values that
// match the disk from unmatched.
func (pl *planner) matchSelection(disk domain.Disk, top storage.Layer) bool {
	matches := func(value string) bool { return value == disk.Target || value == cmp.Or(top.Volume, top.Path) }
	pl.unmatched = slices.DeleteFunc(pl.unmatched, matches)
	return slices.ContainsFunc(pl.args.Disks, matches)
}

// identify describes the layers above the first network image, and enters the names of managed volumes in the chain. The
// volume of a layer is zero unless it is managed.
func (pl *planner) identify(ctx context.Context, disk domain.Disk, chain []storage.Layer) ([]model.Volume, []prereq.Need, error) {
	var volumes []model.Volume
	var needs []prereq.Need
	for depth, layer := range chain {
		if layer.Path == "" {
			break
		}

		volume, managed, err := pl.GuestDisks().VolumeOf(ctx, pl.dom, domain.Disk{Target: disk.Target, Source: domain.Source{Path: layer.Path}})
		if err != nil {
			return nil, nil, err
		}
		if managed {
			chain[depth].Volume = volume.Name()
			volumes = append(volumes, volume)
			needs = append(needs, prereq.Need{Type: prereq.Volume, Name: volume.Name(), VolumeID: volume.ID.DMUUID()})
			continue
		}

		need, err := migrate.Prerequisites(pl.Deps).Identify(disk, layer.Path, isWritten(disk, depth), pl.live)
		if err != nil {
			return nil, nil, err
		}
		volumes = append(volumes, model.Volume{})
		needs = append(needs, need)
	}
	return volumes, needs, nil
}

// addImage plans the copy of one image, which gets the given tags besides those of its format.
func (pl *planner) addImage(ctx context.Context, disk domain.Disk, source storage.Volume, template bool, tags []string) error {
	directBacking := source.Backing[:min(1, len(source.Backing))]
	img := image{Disk: disk.Target, Layer: source.Image, Below: slices.Clone(directBacking), ID: source.ID}
	if !img.managed() {
		file, err := pl.Files.Stat(ctx, img.Layer.Path)
		if err != nil {
			return err
		}
		img.File = file
		source.Size = file.Size
	}
	img.Copy = replica{
		Format:   img.Layer.Format,
		Tags:     append(tags, img.Layer.Tags()...),
		Size:     source.Size,
		Length:   source.Size,
		Template: template,
		Mirrored: pl.live && !template,
	}

	if err := checkCopyable(disk); err != nil {
		return err
	}
	if err := pl.checkImage(ctx, img, source); err != nil {
		return err
	}

	var takenNames []string
	for _, other := range pl.plan.Images {
		switch {
		case other.Layer.Path != img.Layer.Path:
			takenNames = append(takenNames, other.Copy.name())
		case template && other.Copy.Template:
			return nil // both disks use the same copy
		default:
			return refuse.Unsupported("disk %s also uses %s; detach one of the disks", other.Disk, img.name())
		}
	}

	runsUncommitted := pl.live || pl.args.ToDir != "" // no hook refuses an incomplete file
	isLockedVolume := img.managed() && source.HasLock()
	img.Guarded = runsUncommitted && !template && isLockedVolume

	if err := pl.reserve(ctx, &img, source, takenNames); err != nil {
		return err
	}
	img.Copy.Mirrored = img.Copy.Mirrored && pl.migratesLive() // only now, because QEMU has to measure an image that it writes
	pl.plan.Images = append(pl.plan.Images, img)
	return nil
}

// checkCopyable refuses a disk whose definition rules out a copy.
func checkCopyable(disk domain.Disk) error {
	switch {
	case len(disk.Unknown) > 0:
		return refuse.Unsupported("virtlvm does not recognise %s; remove it from the definition", strings.Join(disk.Unknown, ", "))
	case disk.Role == model.RoleShareable, disk.Device == "lun", disk.Transient:
		return refuse.Unsupported("a shareable, transient or LUN disk cannot be copied; detach it, or put it on storage that both hosts share")
	}
	return nil
}

// checkImage refuses a copy that would lose a property of the image, or take a disk away from another guest.
func (pl *planner) checkImage(ctx context.Context, img image, source storage.Volume) error {
	if img.managed() {
		source = pl.Engine.Describe(ctx, source.Volume, img.Layer.Format)
	} else if !img.Copy.Template {
		source.Uses, source.Incomplete = pl.Rules.FileUses(ctx, img.File, pl.live)
	}

	if !img.Copy.Template {
		if i := slices.IndexFunc(source.Uses, pl.isDiskOfAnother); i >= 0 {
			return refuse.InUse("%s %s; detach it there first", img.name(), storage.Describe(source.Uses[i]))
		}
	}
	if err := managedlv.CheckCurrent(source.Volume); err != nil {
		return err
	}

	if img.Copy.Template {
		return source.Check(storage.Copy)
	}
	if pl.migratesLive() {
		err := source.Check(storage.MoveLive)
		if api.KindOf(err) != api.KindUnsupported || !pl.assumeStop(ctx, pl.refusal(ofDisk(img.Disk, err))) {
			return err
		}
	}
	return source.Check(storage.Move)
}

// isDiskOfAnother reports whether an image is used as a disk by another guest, or by one of this name that runs elsewhere.
func (pl *planner) isDiskOfAnother(use api.VolumeUse) bool {
	if use.Part != api.PartDisk {
		return false
	}
	runsElsewhere := use.Running && use.Host != pl.Host
	return use.Guest != pl.dom.Name || runsElsewhere
}

// reserve names the copy of an image and determines the space that it needs.
func (pl *planner) reserve(ctx context.Context, img *image, source storage.Volume, takenNames []string) error {
	name := pl.Rules.Destination(pl.args, img.Disk, source, img.Copy.Template, takenNames)
	if slices.Contains(takenNames, name) {
		return refuse.BadRequest("%s and another image would both become %s; rename one of them", img.name(), name)
	}
	if img.Copy.Size == 0 {
		return refuse.BadRequest("%s is empty; check the image", img.name())
	}

	if pl.args.ToDir != "" {
		img.Copy.File.Path = filepath.Clean(name)
		img.Copy.Space = cmp.Or(img.File.Allocated, img.Copy.Size)
		return nil
	}

	img.Copy.Volume = name
	if err := pl.inherit(ctx, &img.Copy, source); err != nil {
		return err
	}
	if _, _, err := managedlv.SplitName(name); err != nil {
		return err
	}
	return pl.sizeVolume(ctx, img, source)
}

// inherit gives a copy on a volume the tags and properties of its source, and makes it thin if the source is or --thin asks for it.
func (pl *planner) inherit(ctx context.Context, replica *replica, source storage.Volume) error {
	inherited, err := pl.Identities().SuccessorTags(ctx, source.Volume)
	if err != nil {
		return err
	}
	if replica.Template { // the original remains in use
		inherited = slices.DeleteFunc(inherited, model.IsDiskTag)
	}
	replica.Tags = append(replica.Tags, inherited...)

	replica.Properties, err = pl.Engine.Properties(ctx, source.Volume)
	if err != nil {
		return err
	}

	becomesThin := pl.args.Thin && !replica.Template
	if source.Thin() || becomesThin {
		replica.Tags = copyplan.WithThin(replica.Tags, source.VirtualSize())
	}
	return nil
}

// sizeVolume determines the space that a copy on a volume needs.
func (pl *planner) sizeVolume(ctx context.Context, img *image, source storage.Volume) error {
	from := copyplan.Source{Volume: source, File: img.File}
	if img.Copy.Mirrored {
		from.UUID = pl.dom.UUID
		from.Target = img.Disk
	}
	want := copyplan.Wanted{Thin: copyplan.IsThin(img.Copy.Tags), ReadOnly: img.Copy.Template}
	planned := copyplan.Decided(from, want, false)

	var err error
	switch {
	case want.Thin && !want.ReadOnly:
		img.Copy.Space, err = pl.thinSpace(ctx, *img, source, planned)
	case pl.args.Thin && !want.ReadOnly: // only a qcow2 image gets the tags of a thin volume
		err = refuse.Unsupported("%s is raw, and a move to another host cannot convert it; omit --thin, "+
			"and convert the disk in a separate move", img.name())
	default:
		img.Copy.Space, err = planned.Size(ctx, pl.Sizer(), managedlv.VGOf(img.Copy.Volume))
	}
	return err
}

// thinSpace returns the space that the thin copy of a disk needs at first. The destination adds the headroom.
func (pl *planner) thinSpace(ctx context.Context, img image, source storage.Volume, planned copyplan.Copy) (int64, error) {
	space, err := planned.End(ctx, pl.Sizer())

	if img.Copy.Mirrored && source.Thin() {
		space = max(space, img.Copy.Size) // growCopies only adds what the source gains from now on
	}
	if !source.Thin() && space > source.VirtualSize()/2 {
		api.Warn(ctx, api.WarnOther, "", "%s also gets the preallocated space of %s; run %s when the guest is shut off",
			img.Copy.Volume, img.name(), api.Advise("virtlvm volume compact %s", img.Copy.Volume))
	}
	return space, err
}
