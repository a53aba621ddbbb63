package create

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// source is a guest with the disks that its backup contains.
type source struct {
	*domain.Domain
	running, agent bool
	push           bool   // its QEMU cannot export the disks safely
	privateDir     string // of its QEMU
	disks          []sourceDisk
	omitted        []api.OmittedDisk
	excluded       []string // targets of those that were left out on request
}

type sourceDisk struct {
	backupdir.Disk
	chain   []diskbackup.Layer
	volumes []sourceVolume
	own     int // number of layers down to the original disk
}

// sourceVolume is a managed volume with the role in which the backup of a stopped guest holds it.
type sourceVolume struct {
	model.Volume
	role model.Role
}

func (s source) volumes() (all []sourceVolume) {
	for _, d := range s.disks {
		all = append(all, d.volumes...)
	}
	return all
}

func (k backupCreate) readSource(ctx context.Context, guest string, exclude []string) (s source, err error) {
	s.Domain, s.running, err = k.Local().Find(guest)
	if err != nil {
		return s, err
	}
	if s.running {
		g, err := k.Local().Running(guest)
		if err != nil {
			return s, err
		}
		s.privateDir, err = g.PrivateDir()
		if err != nil {
			return s, err
		}
		s.push = g.NBDUnsafe()
		s.agent = g.State == guestdisk.StateRunning && domain.HasAgent(g.XML)
	}
	for _, drive := range s.Drives {
		if slices.Contains(exclude, drive.Target) {
			s.excluded = append(s.excluded, drive.Target)
			s.omitted = append(s.omitted, api.OmittedDisk{Target: drive.Target, Reason: api.OmittedExcluded})
			continue
		}
		hasImage := slices.ContainsFunc(s.Disks, func(d domain.Disk) bool { return d.Target == drive.Target && !d.Source.Empty() })
		if drive.Device == "disk" && !hasImage {
			return s, refuse.Unsupported("cannot back up guest %s: disk %s is not a file or block device; "+
				"leave it out with --exclude-disk, or with %s",
				guest, drive.Target, api.Advise("virtlvm backup exclude %s %s", guest, drive.Target))
		}
	}
	inFile := slices.ContainsFunc(gueststate.Locations(s.Domain, k.Resolver), func(l gueststate.Location) bool {
		return l.Name == gueststate.NVRAM
	})
	for _, from := range s.Disks {
		isNVRAMVolume := from.Device == gueststate.NVRAM && !inFile
		isData := from.Device != "cdrom" && (from.Drive() || isNVRAMVolume)
		switch {
		case slices.Contains(s.excluded, from.Target), !isData:
		case from.Device == "lun":
			s.omitted = append(s.omitted, api.OmittedDisk{Target: from.Target, Reason: api.OmittedLUN})
		case from.Transient && from.Role == model.RoleWritable: // libvirt discards its writes
			s.omitted = append(s.omitted, api.OmittedDisk{Target: from.Target, Reason: api.OmittedTransient})
		case from.Role == model.RoleShareable:
			s.omitted = append(s.omitted, api.OmittedDisk{Target: from.Target, Reason: api.OmittedShareable})
		case from.Role != model.RoleWritable:
			s.omitted = append(s.omitted, api.OmittedDisk{Target: from.Target, Reason: api.OmittedReadOnly})
		default:
			d, err := k.readDisk(ctx, s, from)
			if err != nil {
				return s, api.Errorf(api.KindOf(err), "cannot back up disk %s of guest %s: %v", from.Target, guest, err)
			}
			s.disks = append(s.disks, d)
		}
	}
	return s, nil
}

func (k backupCreate) readDisk(ctx context.Context, s source, from domain.Disk) (d sourceDisk, err error) {
	if len(from.Unknown) > 0 {
		return d, refuse.Unsupported("it has %s, which virtlvm does not recognise; remove that from the definition",
			strings.Join(from.Unknown, ", "))
	}
	chain, err := k.Engine.Chain(ctx, from)
	if err != nil {
		return d, refuse.BadRequest("%v; check the image and its declared format", err)
	}
	d.Target = from.Target
	for _, l := range chain {
		if err := k.addLayer(ctx, s, &d, l); err != nil {
			return d, err
		}
	}
	if s.running && from.Drive() && d.chain[0].Format != storage.Qcow2 { // QEMU does not notice that a raw volume was extended
		d.VirtualSize, err = k.Virt.Capacity(ctx, s.UUID, d.Target)
	}
	return d, err
}

// addLayer appends an image to the chain of a disk.
func (k backupCreate) addLayer(ctx context.Context, s source, d *sourceDisk, l storage.Layer) error {
	v, managed, err := k.GuestDisks().VolumeOf(ctx, s.Domain, domain.Disk{Target: d.Target, Source: domain.Source{Path: l.Path}})
	if err != nil {
		return err
	}
	content := storage.Volume{Volume: v, Image: l}
	if err := cmp.Or(content.Check(storage.Copy), checkLayer(l)); err != nil {
		return err
	}
	top := len(d.chain) == 0
	layer := diskbackup.Layer{
		Image: l.Image, Size: l.Header.Size, Keys: l.Header.Keys, HasBitmaps: l.Header.Bitmaps > 0,
		Version2: slices.Contains(l.Header.Options, storage.OptionV2), Shared: v.Template() || !top && !managed,
	}
	if top && d.Target != gueststate.NVRAM {
		layer.NoBitmap = whyNoBitmap(content, managed)
	}
	name := l.Path
	if managed {
		layer.Volume = v.ID.LV
		layer.Exposed = k.exposure(v)
		role := model.RoleBacking
		if top && !layer.Shared {
			role = model.RoleWritable
		}
		name = v.Name()
		layer.Path = managedlv.Device(v.Name())
		d.volumes = append(d.volumes, sourceVolume{v, role})
	} else {
		f, err := k.Files.Stat(ctx, l.Path)
		if err != nil {
			return refuse.TimeoutAsRefusal(err)
		}
		layer.File = &f
		content.Size = copyplan.RoundUp(f.Size, copyplan.Sector)
	}
	d.chain = append(d.chain, layer)
	if top {
		d.Source = name
		d.VirtualSize = content.VirtualSize()
		d.Tag = k.diskTag(ctx, v)
	}
	// The original disk is the lowest of the layers that the guest's snapshots have frozen.
	owner, owned := v.OwningGuest()
	isOwnFrozenLayer := v.Frozen() && (!owned || owner == s.UUID)
	isNextOwnLayer := isOwnFrozenLayer && d.own == len(d.chain)-1
	if top || isNextOwnLayer {
		d.own = len(d.chain)
		d.Format = l.Format
		d.Thin = content.Thin()
	}
	return nil
}

// whyNoBitmap returns diskbackup.Layer.NoBitmap. QEMU does not revert an image with a bitmap to an internal snapshot, and those are the
// only snapshots of a disk that virtlvm's own do not serve.
func whyNoBitmap(top storage.Volume, managed bool) string {
	isPlainVolume := (top.SegType == "linear" || top.SegType == "striped") && top.Origin == ""
	switch {
	case !managed:
		return "only a managed volume gets a dirty bitmap"
	case !isPlainVolume:
		return "only a linear or striped volume gets a dirty bitmap"
	case top.Image.Header.Snapshots > 0:
		return "a dirty bitmap would prevent a revert to its internal snapshots"
	}
	return ""
}

// exposure returns backupdir.Identity.Exposed. A program that has started the guest keeps its access, so each call differs then.
func (k backupCreate) exposure(v model.Volume) string {
	last, _ := v.HasTagOf(model.TagExposed)
	isProgram := func(h model.Hold) bool { return model.IsProcess(h.Owner) && h.Role == model.RoleWritable }
	if slices.ContainsFunc(k.Engine.HoldsOf(v.ID), isProgram) {
		return fmt.Sprint(last, "+", k.Now().UnixNano())
	}
	return last
}

func checkLayer(l storage.Layer) error {
	switch {
	case l.Path == "":
		return refuse.Unsupported("it has a backing image on network storage; flatten it first with %s", api.Advise("virsh blockpull"))
	case l.Encrypted() && (l.Header.Keys.Length == 0 || l.Encryption.UUID+l.Encryption.Usage == ""):
		return refuse.Unsupported("the encryption of %s does not match the definition; "+
			"declare the image with its secret in the guest's XML", l.Path)
	}
	return nil
}

// diskTag returns the identity of a disk for the manifest, or "". An unreadable one must not prevent the backup.
func (k backupCreate) diskTag(ctx context.Context, v model.Volume) string {
	disk, err := k.Identities().DiskOf(ctx, v)
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "the backup lacks the identity of %s: %v", v.Name(), err)
		return ""
	}
	return cmp.Or(model.WithDisk(nil, disk)...)
}
