package clone

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// disk is the plan for one new volume.
type disk struct {
	api.ClonedDisk
	// Copy describes the source and the tags of the new volume, also for an overlay.
	Copy deps.CopyPlan `json:"copy"`
	// File is the source unless that is a managed volume.
	File    *hostfile.File `json:"file,omitempty"`
	Overlay bool           `json:"overlay,omitempty"`
	Seed    bool           `json:"seed,omitempty"` // of cloud-init
	// Reseed is set for a seed that is read without a lock, and written anew: one that the arguments change, and that of a snapshot's
	// guest, which may be running.
	Reseed bool `json:"reseed,omitempty"`
	// Bus is set for a seed that the source lacks. From is then empty.
	Bus     string `json:"bus,omitempty"`
	Virtual int64  `json:"virtual"` // bytes to copy, or the virtual size of the overlay
	Need    int64  `json:"need"`    // minimum size of the volume in bytes
	// Chain is the new volume with its backing images, unless the definition of the source already declares those.
	Chain []api.Image `json:"chain,omitempty"`

	from    domain.Disk    // not stored
	content storage.Volume // of the source; not stored
	head    int64          // if set, only so many bytes are copied; not stored
}

func (d disk) isNewSeed() bool { return d.Bus != "" }

// locksSource reports whether the command holds the source volume.
func (d disk) locksSource() bool { return d.File == nil && !d.Reseed }

func (d disk) planned(guest string) api.PlannedVolume {
	v := api.PlannedVolume{Volume: d.From, Guest: guest, Disk: d.Target, Tier: api.TierFull, To: d.To, Bytes: d.Virtual, Reason: d.method()}
	if d.Overlay {
		v.Tier, v.Bytes = api.TierLightweight, 0
	}
	return v
}

func (d disk) method() string {
	switch {
	case d.isNewSeed():
		return "cloud-init seed"
	case d.Overlay:
		return "overlay on " + d.From
	case d.Backing != "":
		return "copy that depends on " + d.Backing
	}
	return "independent copy"
}

// planDisk plans the volume for a writable disk, or for NVRAM on a volume. Other devices are left to package derive.
func (k guestClone) planDisk(ctx context.Context, p plan, src *domain.Domain, from domain.Disk) (d disk, needed bool, err error) {
	a := p.CloneArgs
	if from.Source.Empty() || from.Device == "lun" || !from.Drive() && from.Device != gueststate.NVRAM {
		return d, false, nil
	}
	v, managed, err := k.VolumeOf(ctx, src, from)
	if err != nil || !managed && !from.Drive() {
		return d, false, err
	}
	var content storage.Volume
	if managed {
		content, err = k.describeVolume(ctx, &d, v, from, a.Snapshot != "")
	} else {
		content, err = k.describeFile(ctx, &d, from)
	}
	if err != nil {
		return d, false, err
	}
	vg := cmp.Or(a.ToVG, content.VG)
	if vg == "" {
		if vg, err = deps.FirstVG(ctx, k.Deps, src, src.Disks); err != nil {
			return d, false, err
		}
	}
	if vg == "" {
		return d, false, deps.BadRequest("%s is not a managed volume; specify the volume group for its copy with --to-vg", d.From)
	}
	d.Target, d.To, d.Format, d.content = from.Target, k.NewDiskName(ctx, vg, a.Name, from.Target), content.Image.Format, content
	d.from, d.Seed = from, from.Serial == seed.Serial
	mayBeInUse := a.Snapshot != "" && !v.Frozen()
	d.Reseed = d.Seed && managed && (mayBeInUse || p.Seed != nil)
	if d.Reseed {
		if _, err := k.readSeed(ctx, d.From); err != nil {
			return d, false, err
		}
	}
	thin := (a.Thin || content.Thin()) && from.Drive() && !d.Seed
	d.Overlay = a.Linked && d.Copy.Shared && from.Drive() && !d.Seed
	d.Copy.Source, d.Copy.Destination, d.Copy.Bandwidth, d.Copy.Flatten = d.From, d.To, a.Bandwidth, !a.Linked && d.File == nil
	err = k.planContent(ctx, &d, thin)
	if err == nil && a.Snapshot != "" {
		err = k.checkIndependent(ctx, d)
	}
	return d, true, err
}

// checkIndependent refuses a copy that would depend on a layer of the source's snapshots. The source could then not merge that
// layer, and holds it exclusively if it took the snapshot while it ran.
func (k guestClone) checkIndependent(ctx context.Context, d disk) error {
	if d.Backing == "" || len(d.content.Backing) == 0 || d.content.Backing[0].Volume == "" {
		return nil
	}
	below, err := k.Engine.Lookup(ctx, d.content.Backing[0].Volume)
	if err != nil || !below.Frozen() {
		return err
	}
	return deps.Unsupported("its layers cannot be flattened, as in an encrypted disk, so the copy would depend on %s; "+
		"clone the oldest snapshot, or restore a backup with --name", below.Name())
}

// admit checks the backing images of a new volume, and sets its Chain.
func (k guestClone) admit(ctx context.Context, d *disk) (err error) {
	switch {
	case d.Overlay:
		if d.Chain, err = k.Admit(ctx, d.content.Layers(), 1+len(d.from.Backing)); d.Chain != nil {
			d.Chain = slices.Insert(d.Chain, 0, api.Image{Format: d.Format})
		}
	case d.Backing != "":
		d.Chain, err = k.AdmitDisk(ctx, d.from)
	}
	if d.Chain != nil {
		d.Chain[0].Path = deps.Device(d.To)
	}
	return err
}

func (k guestClone) describeVolume(
	ctx context.Context, d *disk, v model.Volume, from domain.Disk, ofSnapshot bool,
) (storage.Volume, error) {
	d.From = v.Name()
	d.Copy.SourceID = v.ID
	d.Copy.Shared = v.Template() || v.Frozen()
	if v.Frozen() && !ofSnapshot {
		return storage.Volume{}, deps.InUse("%s is an outdated layer that a snapshot has frozen; update the guest's definition on this host", v.Name())
	}
	if err := deps.CheckCurrent(v); err != nil {
		return storage.Volume{}, err
	}
	return k.Describe(ctx, v, deps.FormatOf(from.Source), storage.Copy)
}

func (k guestClone) describeFile(ctx context.Context, d *disk, from domain.Disk) (content storage.Volume, err error) {
	if len(from.Unknown) > 0 {
		return content, deps.Unsupported("it has %s, which virtlvm does not recognise; remove that from the definition", strings.Join(from.Unknown, ", "))
	}
	source, err := k.Resolver.Locate(from.Source)
	if err != nil {
		return content, err
	}
	f, err := k.Files.Stat(ctx, source.Path)
	if err != nil {
		return content, deps.Refusal(err)
	}
	if f.Size == 0 {
		return content, deps.BadRequest("%s is empty; check the image", source.Path)
	}
	d.From, d.File, content.Size = source.Path, &f, deps.RoundUp(f.Size, deps.Sector)
	content.HeaderErr = k.ReadFileImage(ctx, &content, f, from)
	return content, nil
}

// planContent decides how the new volume gets its data, and its format, tags and size.
func (k guestClone) planContent(ctx context.Context, d *disk, thin bool) error {
	switch {
	case d.Overlay:
		return k.planOverlay(ctx, d, d.content, thin)
	case thin:
		return k.planThinCopy(ctx, d, d.content)
	}
	return k.planCopy(ctx, d, d.content)
}

func (k guestClone) planOverlay(ctx context.Context, d *disk, content storage.Volume, thin bool) (err error) {
	if err := content.Check(storage.Clone); err != nil {
		return api.NewError(api.KindOf(err), err.Error()+", or omit --linked")
	}
	if err := deps.DepthsOf(k.Deps).CheckOverlay(ctx, d.From, len(content.Layers())); err != nil {
		return err
	}
	d.Copy.Format, d.Copy.Tags = d.Format, []string{model.TagFormat + deps.FormatQcow2, model.TagBacking + content.ID.LV}
	d.Format, d.Backing, d.Virtual = deps.FormatQcow2, deps.Device(d.From), content.VirtualSize()
	if thin {
		d.Copy.Tags = deps.WithThin(d.Copy.Tags, d.Virtual)
		d.Need, err = k.Sizer().ThinSize(ctx, deps.VGOf(d.To), d.Virtual, deps.EmptySize(qemuimg.ImageSpec{Size: d.Virtual}))
		return err
	}
	d.Need, err = k.Sizer().VolumeSize(ctx, d.Format, d.Virtual, 0)
	return err
}

// planCopy flattens a volume's backing chain for a full clone if that loses nothing, and otherwise copies the bytes.
func (k guestClone) planCopy(ctx context.Context, d *disk, content storage.Volume) (err error) {
	if err := deps.PlanContent(&d.Copy, content, deps.Device(deps.VGOf(d.To))); err != nil {
		return err
	}
	if !d.Copy.Bytewise() {
		d.Virtual, d.Copy.Chain = content.VirtualSize(), qemuimg.ChainName(content.Image, content.Backing)
		d.Need, err = k.Sizer().VolumeSize(ctx, d.Format, d.Virtual, 0)
		return err
	}
	d.Virtual, d.Need = content.Size, content.Size
	if len(content.Backing) > 0 {
		d.Backing = cmp.Or(content.Backing[0].Path, content.Image.Header.Backing)
	}
	if d.File != nil {
		d.Copy.Chain = d.File.Ref()
		d.Need, err = k.Sizer().FileVolumeSize(ctx, content, d.Format, 0)
	}
	return err
}

// planThinCopy is planCopy for a thin volume. It rewrites the image if that loses nothing.
func (k guestClone) planThinCopy(ctx context.Context, d *disk, content storage.Volume) (err error) {
	src := deps.ThinSource{Volume: content, Flatten: true}
	d.Format, d.Copy.ToFormat = deps.FormatQcow2, deps.FormatQcow2
	d.Copy.Options, content.Image.Header.Options = content.Image.Header.Options, nil // they do not prevent a rewrite
	if err := k.planCopy(ctx, d, content); err != nil {
		return err
	}
	if src.Bytewise = d.Copy.Bytewise(); d.File != nil {
		src.File, content.Image.Path = *d.File, d.File.Ref()
	}
	switch {
	case !src.Bytewise:
		d.Copy.Chain = qemuimg.ChainName(content.Image, content.Backing)
	case d.File == nil:
		d.head = k.Sizer().ImageEnd(ctx, content.Volume)
		d.Copy.Chain = deps.Head(d.From, d.head)
	}
	d.Copy.Tags = deps.WithThin(d.Copy.Tags, content.VirtualSize())
	d.Need, err = k.Sizer().ThinCopySize(ctx, deps.VGOf(d.To), src)
	return err
}
