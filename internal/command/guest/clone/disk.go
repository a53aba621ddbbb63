package clone

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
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
	Copy copies.Plan `json:"copy"`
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

// planDisk plans the volume for a writable disk, or for NVRAM on a volume. Other devices are left to package domainedit.
func (k guestClone) planDisk(ctx context.Context, p plan, src *domain.Domain, from domain.Disk) (d disk, needed bool, err error) {
	a := p.CloneArgs
	isDriveOrNVRAM := from.Drive() || from.Device == gueststate.NVRAM
	if from.Source.Empty() || from.Device == "lun" || !isDriveOrNVRAM {
		return d, false, nil
	}
	v, managed, err := k.GuestDisks().VolumeOf(ctx, src, from)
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
		if vg, err = k.GuestDisks().FirstVG(ctx, src, src.Disks); err != nil {
			return d, false, err
		}
	}
	if vg == "" {
		return d, false, refuse.BadRequest("%s is not a managed volume; specify the volume group for its copy with --to-vg", d.From)
	}
	d.Target = from.Target
	d.To = k.Destinations().NewDiskName(ctx, vg, a.Name, from.Target)
	d.content = content
	d.from = from
	d.Seed = from.Serial == seed.Serial
	mayBeInUse := a.Snapshot != "" && !v.Frozen()
	d.Reseed = d.Seed && managed && (mayBeInUse || p.Seed != nil)
	if d.Reseed {
		if _, err := k.readSeed(ctx, d.From); err != nil {
			return d, false, err
		}
	}
	isDataDisk := from.Drive() && !d.Seed
	wantsThin := a.Thin || content.Thin()
	d.Overlay = a.Linked && d.Copy.Shared && isDataDisk
	d.Copy.Source = d.From
	d.Copy.Destination = d.To
	d.Copy.Bandwidth = a.Bandwidth
	d.Copy.Flatten = !a.Linked && d.File == nil
	if err := k.planContent(ctx, &d, wantsThin && isDataDisk); err != nil {
		return d, false, err
	}
	if a.Snapshot != "" {
		return d, true, k.checkIndependent(ctx, d)
	}
	return d, true, nil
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
	return refuse.Unsupported("its layers cannot be flattened, as in an encrypted disk, so the copy would depend on %s; "+
		"clone the oldest snapshot, or restore a backup with --name", below.Name())
}

// admit checks the backing images of a new volume, and sets its Chain.
func (k guestClone) admit(ctx context.Context, d *disk) (err error) {
	switch {
	case d.Overlay:
		if d.Chain, err = k.Admission().Admit(ctx, d.content.Layers(), 1+len(d.from.Backing)); d.Chain != nil {
			d.Chain = slices.Insert(d.Chain, 0, api.Image{Format: d.Format})
		}
	case d.Backing != "":
		d.Chain, err = k.Admission().AdmitDisk(ctx, d.from)
	}
	if d.Chain != nil {
		d.Chain[0].Path = managedlv.Device(d.To)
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
		return storage.Volume{}, refuse.InUse("%s is an outdated layer that a snapshot has frozen; update the guest's definition on this host",
			v.Name())
	}
	if err := managedlv.CheckCurrent(v); err != nil {
		return storage.Volume{}, err
	}
	return k.Sources().Describe(ctx, v, guestdisk.FormatOf(from.Source), storage.Copy)
}

func (k guestClone) describeFile(ctx context.Context, d *disk, from domain.Disk) (content storage.Volume, err error) {
	if len(from.Unknown) > 0 {
		return content, refuse.Unsupported("it has %s, which virtlvm does not recognise; remove that from the definition",
			strings.Join(from.Unknown, ", "))
	}
	source, err := k.Resolver.Locate(from.Source)
	if err != nil {
		return content, err
	}
	f, err := k.Files.Stat(ctx, source.Path)
	if err != nil {
		return content, refuse.TimeoutAsRefusal(err)
	}
	if f.Size == 0 {
		return content, refuse.BadRequest("%s is empty; check the image", source.Path)
	}
	d.From = source.Path
	d.File = &f
	content.Size = copyplan.RoundUp(f.Size, copyplan.Sector)
	content.HeaderErr = k.Sources().ReadFileImage(ctx, &content, f, from)
	return content, nil
}

// planContent decides how the new volume gets its data, and its format, tags and size. A full clone flattens a volume's backing chain,
// and a thin one rewrites the image, if that loses nothing.
func (k guestClone) planContent(ctx context.Context, d *disk, thin bool) error {
	vg := managedlv.VGOf(d.To)
	src := copyplan.Source{Volume: d.content}
	if d.File != nil {
		src.File = *d.File
	}
	want := copyplan.Wanted{Linked: d.Overlay, Flatten: d.Copy.Flatten, Relocated: vg != src.VG, Thin: thin, Compact: thin, KeepOptions: thin}
	if thin {
		want.Format = storage.Qcow2
	}
	c, err := copyplan.Choose(src, want)
	if err != nil && d.Overlay {
		return api.NewError(api.KindOf(err), err.Error()+", or omit --linked")
	}
	if err != nil {
		return err
	}

	d.Format = c.Format
	if d.Overlay {
		if err := deps.DepthsOf(k.Deps).CheckOverlay(ctx, d.From, len(src.Layers())); err != nil {
			return err
		}
		d.recordOverlay(c)
	} else {
		d.recordCopy(c)
	}
	if thin {
		d.Copy.Options = c.Options
	}
	if c.Method == copyplan.UsedClusters {
		d.head = k.Sizer().ImageEnd(ctx, d.content.Volume)
		d.Copy.Chain = copies.Head(d.From, d.head)
	}
	d.Need, err = c.Size(ctx, k.Sizer(), vg)
	return err
}

func (d *disk) recordOverlay(c copyplan.Copy) {
	d.Copy.Format = d.content.Image.Format
	d.Copy.Tags = c.Tags
	d.Backing = managedlv.Device(d.From)
	d.Virtual = c.Virtual
}

func (d *disk) recordCopy(c copyplan.Copy) {
	content := d.content
	d.Copy.Record(content, c)
	if d.File != nil {
		content.Image.Path = d.File.Ref()
	}
	if !c.Method.Verbatim() {
		d.Virtual = c.Virtual
		d.Copy.Chain = qemuimg.ChainName(content.Image, content.Backing)
		return
	}

	d.Virtual = content.Size
	if len(content.Backing) > 0 {
		d.Backing = cmp.Or(content.Backing[0].Path, content.Image.Header.Backing)
	}
	if d.File != nil {
		d.Copy.Chain = d.File.Ref()
	}
}
