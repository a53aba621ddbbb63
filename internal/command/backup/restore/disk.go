package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/san/lvm"
)

// measureTimeout bounds reading the allocation tables of a chain. After it, an estimate is used.
const measureTimeout = 15 * time.Minute

// disk is the plan for one new volume.
type disk struct {
	api.ClonedDisk
	Thin       bool           `json:"thin,omitempty"`
	Encryption api.Encryption `json:"encryption,omitzero"`
	Virtual    int64          `json:"virtual"`
	Need       int64          `json:"need"` // size of the volume in bytes; for a thin one, without its data
	// Overlay means that the backup is its backing chain until the guest runs. Need then includes the data.
	Overlay bool `json:"overlay,omitempty"`
	// Base, if set, is the ID of the backing image of an overlay whose backup has too long a chain. The job copies the later images.
	Base string `json:"base,omitempty"`
	// Tags and Properties are those that the administrator gave the volume that this one replaces.
	Tags       []string         `json:"tags,omitempty"`
	Properties model.Properties `json:"properties,omitzero"`
}

func (d disk) layer() storage.Layer {
	return storage.Layer{Image: api.Image{Format: d.Format, Encryption: d.Encryption}}
}

// planDisks plans a new volume for each disk of a backup, and fails if a VG has too little space for them.
func (k restorer) planDisks(ctx context.Context, a api.BackupRestoreArgs, p plan, b backupdir.Backup) ([]disk, error) {
	// The original guest gets unique names, which no outdated definition can refer to.
	var suffix string
	if !p.New || !p.restoresGuest() {
		suffix = "-r" + uuid.NewV4().String()[:6]
	}
	present, unread := k.Lookup().Identify(ctx, lookup.Query{UUID: b.UUID})
	tolerate.Log(ctx, "find the guest of a backup", unread) // a recovery must not depend on the cluster

	seedTarget, unread := k.seedOf(ctx, p, b.Manifest)
	tolerate.Log(ctx, "find the cloud-init seed in a backup", unread) // the disks are worth more

	var disks []disk
	needed := map[string]int64{} // bytes by VG
	for _, c := range b.Chains {
		vg := cmp.Or(a.VGs[managedlv.VGOf(c.Source)], a.ToVG, PresentVG(ctx, k.Deps, present.Disks, b.Manifest, c.Target))
		if vg == "" && p.Lost.Any() {
			var err error
			if vg, err = loss.Refuge(ctx, k.Deps); err != nil {
				return nil, err
			}
		}
		if slices.Contains(p.Lost.VGs, vg) {
			return nil, refuse.BadRequest("volume group %s is missing or lacks a LUN; select another one, or %s", vg, loss.Manual)
		}
		if vg == "" {
			return nil, refuse.BadRequest("disk %s was not in a volume group that takes new volumes; specify a volume group with --to-vg", c.Target)
		}
		extent, free, err := k.Engine.ExtentSize(ctx, vg)
		if err != nil {
			return nil, api.Errorf(api.KindOf(err), "%v; select a volume group with --to-vg", err)
		}

		name := copies.DiskVolumeName(vg, p.Name, c.Target) + suffix
		if suffix == "" {
			name = k.Destinations().NewDiskName(ctx, vg, p.Name, c.Target)
		}
		d, err := k.planDisk(ctx, a, c, name, c.Target == seedTarget)
		if err != nil {
			return nil, api.Errorf(api.KindOf(err), "cannot restore disk %s: %v", c.Target, err)
		}
		needed[vg] += copyplan.RoundUp(d.Need, extent)
		if needed[vg] > free {
			return nil, capacity.NoSpace(vg, needed[vg], free)
		}

		if !p.New {
			old := k.replaced(ctx, p, c)
			d.Tags = storage.AdministratorTags(old)
			d.Properties, err = k.Engine.Properties(ctx, old)
			if err != nil {
				return nil, err
			}
		}
		disks = append(disks, d)
	}
	return disks, nil
}

// PresentVG returns the VG in which the guest has a disk now, or else its other disks. For a deleted guest, it returns the
// VG at the time of the backup or, if that is gone, the only one.
func PresentVG(ctx context.Context, k deps.Deps, now []lookup.Disk, b backupdir.Manifest, target string) string {
	var ofDisk, ofOtherDisks []string
	for _, d := range now {
		vg := managedlv.VGOf(cmp.Or(d.Layers...))
		if d.Target == target {
			ofDisk = append(ofDisk, vg)
		} else if d.Writable {
			ofOtherDisks = append(ofOtherDisks, vg)
		}
	}
	saved, _ := b.Disk(target)
	atBackup := []string{managedlv.VGOf(saved.Source)}
	for _, d := range b.Disks {
		atBackup = append(atBackup, managedlv.VGOf(d.Source))
	}

	managed, err := k.Engine.ManagedVGs(ctx, "")
	tolerate.Log(ctx, "list the volume groups", err) // without any, the caller asks for one
	groups, err := k.Engine.Groups(ctx)
	tolerate.Log(ctx, "find the volume groups that lack a LUN", err) // LVM creates nothing in those
	usable := slices.DeleteFunc(slices.Clone(managed), func(vg string) bool {
		lacksLUN := slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.Name == vg && g.MissingPVs > 0 })
		return lacksLUN || k.Engine.Evacuating(ctx, vg)
	})
	hadVolumes := cmp.Or(atBackup...) != ""
	if len(usable) == 1 && hadVolumes {
		return usable[0]
	}
	for _, vg := range slices.Concat(ofDisk, ofOtherDisks, atBackup) {
		if slices.Contains(usable, vg) {
			return vg
		}
	}
	return ""
}

// mostData returns an upper bound for an image with the content of a chain, without reading its tables.
func (k restorer) mostData(ctx context.Context, c backupdir.Chain) (int64, error) {
	return k.Sizer().ImageSize(ctx, c.VirtualSize, backupdir.DataSize(c.Images), nil)
}

// measure returns the size of an image with the content of a chain, or an upper bound.
func (k restorer) measure(ctx context.Context, p plan, c backupdir.Chain) (int64, error) {
	if p.Origin == nil && !p.AllowDamaged {
		limited, cancel := context.WithTimeout(ctx, measureTimeout)
		defer cancel()
		data, err := k.reader().Measure(limited, c)
		if err == nil {
			return data, nil
		}
		tolerate.Log(ctx, "measure a backup", err) // the job meets the same fault, and can tell damage
	}
	return k.mostData(ctx, c)
}

// amountToCopy returns the bytes of data in a chain. If a few seconds do not suffice to measure it, data that an increment has
// overwritten counts too.
func (k restorer) amountToCopy(ctx context.Context, p plan, c backupdir.Chain) int64 {
	amount := backupdir.DataSize(c.Images)
	if len(c.Images) > 1 && p.Origin == nil && !p.Start {
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		if measured, err := k.reader().Measure(limited, c); err == nil {
			amount = min(amount, measured)
		}
	}
	return min(amount, c.VirtualSize)
}

// replaced returns the volume of a disk in the guest's definition, or else the one that was backed up. It is zero if
// neither exists.
func (k restorer) replaced(ctx context.Context, p plan, c backupdir.Chain) model.Volume {
	if dom, _ := k.defined(p); dom != nil { //nolint:errcheck // planGuest reports an unreadable definition
		for _, d := range dom.Disks {
			if d.Target != c.Target {
				continue
			}
			v, managed, err := k.GuestDisks().VolumeOf(ctx, dom, d)
			tolerate.Warn(ctx, "read the properties of the replaced volume", err)
			if managed {
				return v
			}
		}
	}
	if wasFile := managedlv.VGOf(c.Source) == ""; wasFile {
		return model.Volume{}
	}
	v, err := k.Engine.Lookup(ctx, c.Source)
	tolerate.Warn(ctx, "read the properties of the replaced volume", err)
	return v
}

// seedOf returns the target of the cloud-init seed in a backup, or "".
func (k restorer) seedOf(ctx context.Context, p plan, m backupdir.Manifest) (string, error) {
	definition, _, err := k.repo(p).Guest(ctx, m)
	if err != nil {
		return "", err
	}
	dom, err := domain.Parse(definition)
	if err != nil {
		return "", err
	}
	for _, d := range dom.Disks {
		if d.Serial == seed.Serial {
			return d.Target, nil
		}
	}
	return "", nil
}

// planDisk plans the volume for one disk. A seed always becomes raw, because only then can its content be changed.
func (k restorer) planDisk(ctx context.Context, a api.BackupRestoreArgs, c backupdir.Chain, name string, isSeed bool) (d disk, err error) {
	wantsThin := (a.Thin || a.Start || c.Thin) && !a.Thick
	d = disk{
		ClonedDisk: api.ClonedDisk{Target: c.Target, From: c.Images[0].File.Path, To: name, Format: c.Format},
		Thin:       wantsThin && c.Target != gueststate.NVRAM,
		Encryption: c.Encryption,
		Virtual:    c.VirtualSize,
	}
	if isSeed && !c.Encrypted() {
		d.Thin = false
		d.Format = storage.Raw
	}
	if d.Thin {
		d.Format = storage.Qcow2
		d.Overlay = a.Start
	}
	if d.Overlay {
		d.Base = baseOf(c)
	}
	if c.Encrypted() {
		d.Encryption.UUID, err = k.Virt.SecretUUID(ctx, c.Encryption)
		if err != nil {
			return d, refuse.BadRequest("it is encrypted, and its libvirt secret must be defined on %s: %v", k.Host, err)
		}
	}
	d.Need, err = k.plannedSize(ctx, d, c)
	return d, err
}

// plannedSize returns disk.Need.
func (k restorer) plannedSize(ctx context.Context, d disk, c backupdir.Chain) (int64, error) {
	if d.Format == storage.Raw {
		return k.reader().RawSize(ctx, c) // the length of its LUKS header is only in the backup
	}
	if !d.Overlay {
		return k.imageSize(ctx, d, c, 0)
	}
	data, err := k.mostData(ctx, c) // measuring it would take the longer, the larger the disk is
	if err != nil {
		return 0, err
	}
	return k.imageSize(ctx, d, c, data)
}

// imageSize returns the size of a volume with a qcow2 image. A thin one has room for some bytes of data.
func (k restorer) imageSize(ctx context.Context, d disk, c backupdir.Chain, data int64) (int64, error) {
	src := copyplan.Source{
		Volume:  storage.Volume{Image: d.layer()},
		Measure: func(context.Context) (int64, error) { return copyplan.EmptySize(c.Spec()) + data, nil },
	}
	want := copyplan.Wanted{Size: d.Virtual, Thin: d.Thin}
	return copyplan.Decided(src, want, true).Size(ctx, k.Sizer(), managedlv.VGOf(d.To))
}

// createImage creates a volume with an empty image that has room for the chain, and the chain's keys.
func (k restorer) createImage(ctx context.Context, out dest.Dest, d disk, c backupdir.Chain, p plan) (model.Volume, error) {
	spec, err := k.volumeSpec(ctx, d, c, p)
	if err != nil {
		return model.Volume{}, err
	}
	to, err := out.Create(ctx, spec)
	if err != nil {
		return model.Volume{}, err
	}

	if d.Format == storage.Qcow2 {
		image := c.Spec()
		if d.Overlay {
			image = overlaySpec(c, d.Base)
		}
		if err := k.Images.Create(ctx, to.Path(), image); err != nil {
			return model.Volume{}, err
		}
	}
	return to.Volume, k.reader().CopyKeys(ctx, c, k.Resolver.Root+to.Path(), d.Format)
}

// volumeSpec returns the size and tags of a new volume. The data of a thin one is measured only now, because that can take minutes.
func (k restorer) volumeSpec(ctx context.Context, d disk, c backupdir.Chain, p plan) (dest.Spec, error) {
	spec := dest.Spec{Format: d.Format, Size: d.Need}
	if !d.Thin {
		return spec, nil
	}
	spec.Tags = copyplan.WithThin([]string{model.TagFormat + storage.Qcow2}, d.Virtual)

	if d.Overlay {
		if p.Bandwidth > 0 {
			spec.Tags = append(spec.Tags, fmt.Sprint(model.TagRestoringRate, p.Bandwidth))
		}
		if d.Base != "" {
			spec.Tags = append(spec.Tags, model.TagRestoringBackup+p.Backup)
		}
		spec.Tags = append(spec.Tags, model.TagRestoring)
		return spec, nil
	}

	data, err := k.measure(ctx, p, c)
	if err != nil {
		return spec, err
	}
	spec.Size, err = k.imageSize(ctx, d, c, data)
	return spec, err
}
