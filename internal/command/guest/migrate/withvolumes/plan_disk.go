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
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// disk adds the images of a disk down to the last one that the destination lacks. An overlay stores the path of its
// backing image, so it is copied whenever that is.
func (pl *planner) disk(ctx context.Context, disk domain.Disk) error {
	if !disk.Drive() || disk.Source.Optional && disk.Role == model.RoleReadOnly {
		return nil
	}
	chain, unreadable := pl.Engine.Chain(ctx, disk)
	volumes, needs, err := pl.identify(ctx, disk, chain)
	if err != nil || len(needs) == 0 {
		return err
	}
	seen, err := pl.seen(ctx, needs)
	if err != nil {
		return err
	}
	if pl.selected(disk, chain[0]) {
		seen[0] = false
	}
	if !slices.Contains(seen, false) {
		pl.plan.Shared = append(pl.plan.Shared, disk.Target)
		return nil
	}
	if unreadable != nil {
		return deps.BadRequest("%v; check the image and its declared format", unreadable)
	}
	for i := 0; err == nil && slices.Contains(seen[i:], false); i++ {
		var tags []string
		if backing, linked := volumes[i].HasTagOf(model.TagBacking); linked && !slices.Contains(seen[i+1:], false) {
			tags = []string{model.TagBacking + backing} // the backing volume stays where it is
		}
		err = pl.add(ctx, disk, storage.Volume{Volume: volumes[i], Image: chain[i], Backing: chain[i+1:]}, !written(disk, i), tags)
	}
	return err
}

func written(disk domain.Disk, depth int) bool { return depth == 0 && disk.Role != model.RoleReadOnly }

// selected reports whether --disk asks for a copy even if both hosts have access.
func (pl *planner) selected(disk domain.Disk, top storage.Layer) bool {
	matches := func(s string) bool { return s == disk.Target || s == cmp.Or(top.Volume, top.Path) }
	pl.unmatched = slices.DeleteFunc(pl.unmatched, matches)
	return slices.ContainsFunc(pl.args.Disks, matches)
}

// identify describes the layers above the first network image. The volume of a layer is zero unless it is managed.
func (pl *planner) identify(ctx context.Context, disk domain.Disk, chain []storage.Layer) (volumes []model.Volume, needs []prereq.Need, _ error) {
	for i, l := range chain {
		if l.Path == "" {
			break
		}
		v, managed, err := pl.VolumeOf(ctx, pl.dom, domain.Disk{Target: disk.Target, Source: domain.Source{Path: l.Path}})
		need := prereq.Need{Type: prereq.Volume, Name: v.Name(), VolumeID: v.ID.DMUUID()}
		if managed {
			chain[i].Volume = v.Name()
		} else if v = (model.Volume{}); err == nil {
			need, err = migrate.Prerequisites(pl.Deps).Identify(disk, l.Path, written(disk, i), pl.live)
		}
		if err != nil {
			return nil, nil, err
		}
		volumes, needs = append(volumes, v), append(needs, need)
	}
	return volumes, needs, nil
}

// add plans the copy of one image, which gets the given tags besides those of its format.
func (pl *planner) add(ctx context.Context, disk domain.Disk, src storage.Volume, template bool, tags []string) (err error) {
	im := image{Disk: disk.Target, Layer: src.Image, Below: slices.Clone(src.Backing[:min(1, len(src.Backing))]), ID: src.ID}
	if !im.managed() {
		if im.File, err = pl.Files.Stat(ctx, im.Layer.Path); err != nil {
			return err
		}
		src.Size = im.File.Size
	}
	im.Copy = replica{Format: im.Layer.Format, Tags: append(tags, im.Layer.Tags()...), Size: src.Size, Length: src.Size, Template: template, Mirrored: pl.live && !template}
	if err := copyable(disk); err != nil {
		return err
	}
	if err := pl.check(ctx, im, src); err != nil {
		return err
	}
	var taken []string
	for _, other := range pl.plan.Images {
		switch {
		case other.Layer.Path != im.Layer.Path:
			taken = append(taken, other.Copy.name())
		case template && other.Copy.Template:
			return nil
		default:
			return deps.Unsupported("disk %s also uses %s; detach one of the disks", other.Disk, im.name())
		}
	}
	runsUncommitted := pl.live || pl.args.ToDir != "" // no hook refuses an incomplete file
	im.Guarded = runsUncommitted && !template && im.managed() && src.HasLock()
	err = pl.reserve(ctx, &im, src, taken)
	pl.plan.Images = append(pl.plan.Images, im)
	return err
}

func copyable(disk domain.Disk) error {
	switch {
	case len(disk.Unknown) > 0:
		return deps.Unsupported("virtlvm does not recognise %s; remove it from the definition", strings.Join(disk.Unknown, ", "))
	case disk.Role == model.RoleShareable, disk.Device == "lun", disk.Transient:
		return deps.Unsupported("a shareable, transient or LUN disk cannot be copied; detach it, or put it on storage that both hosts share")
	}
	return nil
}

// check refuses a copy that would lose a property of the image, or take a disk away from another guest.
func (pl *planner) check(ctx context.Context, im image, src storage.Volume) error {
	op := storage.Move
	switch {
	case im.Copy.Template:
		op = storage.Copy
	case pl.live:
		op = storage.MoveLive
	}
	if im.managed() {
		src = pl.Engine.Describe(ctx, src.Volume, im.Layer.Format)
	} else if !im.Copy.Template {
		src.Uses, src.Incomplete = pl.Rules.FileUses(ctx, im.File, pl.live)
	}
	for _, u := range src.Uses {
		if !im.Copy.Template && u.Part == api.PartDisk && (u.Guest != pl.dom.Name || u.Running && u.Host != pl.Host) {
			return deps.InUse("%s %s; detach it there first", im.name(), storage.Describe(u))
		}
	}
	return cmp.Or(deps.CheckCurrent(src.Volume), src.Check(op))
}

// reserve names the copy of an image and determines the space that it needs.
func (pl *planner) reserve(ctx context.Context, im *image, src storage.Volume, taken []string) (err error) {
	c, name := &im.Copy, pl.Rules.Destination(pl.args, im.Disk, src, im.Copy.Template, taken)
	switch {
	case slices.Contains(taken, name):
		return deps.BadRequest("%s and another image would both become %s; rename one of them", im.name(), name)
	case c.Size == 0:
		return deps.BadRequest("%s is empty; check the image", im.name())
	case pl.args.ToDir != "":
		c.File.Path, c.Space = filepath.Clean(name), cmp.Or(im.File.Allocated, c.Size)
		return nil
	}
	inherited, err := deps.SuccessorTags(ctx, pl.Deps, src.Volume)
	if err != nil {
		return err
	}
	if c.Template { // the original remains in use
		inherited = slices.DeleteFunc(inherited, model.IsDiskTag)
	}
	c.Volume, c.Space, c.Tags = name, c.Size, append(c.Tags, inherited...)
	if c.Properties, err = pl.Engine.Properties(ctx, src.Volume); err != nil {
		return err
	}
	if src.Thin() || pl.args.Thin && !c.Template {
		c.Tags = deps.WithThin(c.Tags, src.VirtualSize())
	}
	switch _, _, err = deps.SplitName(name); {
	case err != nil, c.Template:
	case deps.IsThin(c.Tags): // the destination adds the headroom
		from := deps.ThinSource{Volume: src, File: im.File, Bytewise: !c.Mirrored}
		if c.Mirrored {
			from.UUID, from.Target = pl.dom.UUID, im.Disk
		}
		if c.Space, err = pl.Sizer().CopySize(ctx, from); c.Mirrored && src.Thin() {
			c.Space = max(c.Space, c.Size) // see growCopies
		}
		if !src.Thin() && c.Space > src.VirtualSize()/2 {
			api.Warn(ctx, api.WarnOther, "", "%s also gets the preallocated space of %s; run 'virtlvm volume compact' when the guest is shut off",
				name, im.name())
		}
	case pl.args.Thin:
		err = deps.Unsupported("%s is raw, and a move to another host cannot convert it; omit --thin, and convert the disk in a separate move", im.name())
	case !im.managed():
		c.Space, err = pl.Sizer().FileVolumeSize(ctx, src, c.Format, 0)
	}
	return err
}
