package inventory

import (
	"context"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// Resolver maps the disks of a guest to managed volumes.
type Resolver struct {
	*env.Env
	Scope   *locking.Scope
	Locks   *locking.Locks
	Boot    *Boot
	Catalog *Catalog
	LVM     env.LVM
	Disks   *domain.Walker
	// RecordVG returns the VG in which this host last saw a guest registered, or "".
	RecordVG func(uuid string) string

	listed map[string]listResult // nil unless it comes from ForRunningGuest
}

// Image is an image of a disk and, if it is managed, its volume.
type Image struct {
	domain.Found
	Disk      string // target name
	Managed   bool   // on an LV of a VG in scope
	missingVG bool   // named as an LV of a VG that LVM does not see
	Absent    bool   // does not exist, and libvirt applies the startupPolicy
	Need      model.Need
}

// Walk traverses the backing chain of a disk. Each level can be read once the previous one is active.
type Walk struct {
	Disk string
	*domain.Walk
	of domain.Disk
}

// Walks starts a Walk for each disk of a domain.
func (rs *Resolver) Walks(d *domain.Domain) []Walk {
	all := make([]Walk, 0, len(d.Disks))
	for _, disk := range d.Disks {
		w := rs.Disks.Start(disk)
		w.Managed = rs.inManagedVG
		all = append(all, Walk{disk.Target, w, disk})
	}
	return all
}

// Rewound starts new walks of the same disks.
func (rs *Resolver) Rewound(walks []Walk) []Walk {
	var d domain.Domain
	for _, w := range walks {
		d.Disks = append(d.Disks, w.of)
	}
	return rs.Walks(&d)
}

// Next returns the next level of each chain, with its volumes.
func (rs *Resolver) Next(ctx context.Context, walks []Walk) ([]Image, error) {
	var all []Image
	for _, w := range walks {
		found, err := w.Next(ctx)
		if err != nil {
			return nil, api.NewError(api.KindBadRequest, err.Error())
		}
		for _, f := range found {
			if f.Err != nil && rs.mayBeManaged(ctx, f) {
				return nil, api.Errorf(api.KindBadRequest, "disk %q: %v", w.Disk, f.Err)
			}
			all = append(all, Image{Found: f, Disk: w.Disk})
		}
	}
	return all, rs.Locate(ctx, all)
}

// Locate finds the volumes of images. It lists each VG by itself, so that a hanging VG does not affect others.
func (rs *Resolver) Locate(ctx context.Context, images []Image) error {
	byVG := map[string][]*Image{}
	for i := range images {
		im := &images[i]
		if !im.LV {
			continue
		}
		var err error
		if im.Ref, err = rs.WithNames(im.Ref); err != nil && rs.inManagedVG(im.Ref) {
			return err
		}
		if err == nil && rs.Settings().Scope(im.Ref.VG) {
			byVG[im.Ref.VG] = append(byVG[im.Ref.VG], im)
		}
	}
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		inv, err := rs.list(ctx, vg, byVG[vg])
		if err != nil && rs.Scope.KnownLocal(vg) {
			continue
		}
		if err != nil {
			return err
		}
		if inv != nil && inv.Unlocked && inv.Holder == "" {
			// During boot, metadata that was read without a lock may be out of date.
			if err := rs.Boot.awaitLockspace(ctx, vg); err != nil {
				return err
			}
			if inv, err = rs.Catalog.Report(ctx, vg); err != nil {
				return err
			}
		}
		if inv == nil { // the path is not an LV, unless its VG has vanished
			if err := rs.checkVanished(byVG[vg][0].Ref); err != nil {
				return err
			}
		}
		for _, im := range byVG[vg] {
			if im.missingVG = inv == nil; im.missingVG {
				continue
			}
			if im.Need, im.Managed, err = rs.needFor(inv, im); err != nil {
				return err
			}
		}
	}
	return nil
}

// WithNames resolves a reference by device-mapper UUID to names, using the active device.
func (rs *Resolver) WithNames(ref domain.Ref) (domain.Ref, error) {
	if ref.VG != "" || ref.DMUUID == "" {
		return ref, nil
	}
	devices, err := rs.LVM.Devices()
	if err != nil {
		return ref, err
	}
	dev, ok := devices[ref.DMUUID]
	if !ok {
		return ref, api.Errorf(api.KindBadRequest,
			"a disk refers to device UUID %s, which is not active on this host; specify the disk as /dev/VG/LV", ref.DMUUID)
	}
	vg, lv, ok := lvm.SplitMapperName(dev.Name)
	if !ok {
		return ref, api.Errorf(api.KindBadRequest, "disk device %s is not a regular logical volume", dev.Name)
	}
	return domain.Ref{VG: vg, LV: lv, DMUUID: ref.DMUUID}, nil
}

// needFor returns the need for an image's volume, and whether that volume is managed.
func (rs *Resolver) needFor(inv *Listing, im *Image) (model.Need, bool, error) {
	ref := im.Ref
	if managed, err := rs.Scope.Manages(inv.VG, inv.lockType); !managed || err != nil {
		return model.Need{}, false, err
	}
	v, ok := inv.ByName[ref.LV]
	// Only current metadata proves absence, and libvirt would open a stale device.
	isProvenMissing := !ok && !inv.Unlocked
	im.Absent = isProvenMissing && im.Droppable && !rs.mayBeActive(ref)
	if im.Absent {
		return model.Need{}, false, nil
	}
	if !ok {
		return model.Need{}, false, api.Errorf(api.KindNotFound, "volume %s/%s (disk %s) does not exist", ref.VG, ref.LV, im.Disk)
	}
	if ref.DMUUID != "" && v.ID.DMUUID() != ref.DMUUID {
		return model.Need{}, false, api.Errorf(api.KindLocking,
			"the active device of %s belongs to a different volume than LVM reports under that name; compare 'dmsetup info' and 'lvs -o+lv_uuid' before you start the guest again", v.Name())
	}
	if backend := rs.Locks.For(inv.VG); !backend.Capabilities().Lockd {
		if err := claimTypes(inv, v); err != nil {
			return model.Need{}, false, err
		}
	} else if v.LockLV == v.ID.LV && !backend.Protects(v) {
		return model.Need{}, false, api.Errorf(api.KindUnsupported, "%s has no lock of its own (type %s); virtlvm cannot protect it", v.Name(), v.SegType)
	}
	if im.Role.Mode() == model.ModeEX && v.Template() {
		return model.Need{}, false, api.Errorf(api.KindUnsupported,
			"%s is tagged %s (a template or cluster disk), but disk %s is writable; clone the guest, mark the disk read-only, or run %s",
			v.Name(), model.TagShared, im.Disk, api.Advise("virtlvm volume template --undo %s", v.Name()))
	}
	return model.Need{Volume: v, Role: im.Role, Disk: im.Disk, Source: im.Source.String()}, true, nil
}

// MergeNeeds merges a guest's needs per volume, keeping the strongest. It refuses a writable volume that two disks use.
func MergeNeeds(found []Image) ([]model.Need, error) {
	merged := map[model.VolumeID]model.Need{}
	for _, f := range found {
		if !f.Managed {
			continue
		}
		old, duplicate := merged[f.Need.Volume.ID]
		if !duplicate {
			merged[f.Need.Volume.ID] = f.Need
			continue
		}
		if old.Role == model.RoleMirror || f.Need.Role == model.RoleMirror {
			// A job may write an image that the guest already uses; guardJobs decides whether that is safe.
			if old.Role != model.RoleWritable && f.Need.Role.Mode() == model.ModeEX {
				merged[f.Need.Volume.ID] = f.Need
			}
			continue
		}
		if old.Role.Mode() == model.ModeEX || f.Need.Role.Mode() == model.ModeEX {
			return nil, api.Errorf(api.KindBadRequest,
				"%s is used twice (disk %s as %s, disk %s as %s), and writing to one would corrupt the other; remove one of the disks", f.Need.Volume.Name(), old.Disk, old.Role, f.Need.Disk, f.Need.Role)
		}
	}
	needs := slices.AppendSeq([]model.Need{}, maps.Values(merged))
	sort.Slice(needs, func(i, j int) bool { return needs[i].Volume.Name() < needs[j].Volume.Name() })
	return needs, nil
}

// LocateCached finds the volume of an image in the most recent listing.
func (rs *Resolver) LocateCached(im *Image) bool {
	var err error
	if im.Ref, err = rs.WithNames(im.Ref); err != nil {
		return false
	}
	if !rs.Settings().Scope(im.Ref.VG) {
		return true
	}
	inv := rs.Catalog.cached(im.Ref.VG)
	if inv == nil || inv.Unlocked || rs.Locks.For(im.Ref.VG).Capabilities().Source != api.KnownLease {
		return false
	}
	im.Need, im.Managed, err = rs.needFor(inv, im)
	return err == nil
}

// AwaitStorage waits during boot for VGs that LVM does not see yet, because libvirt attempts an autostart only once.
func (rs *Resolver) AwaitStorage(ctx context.Context, found []Image) error {
	late := func(im Image) bool { return im.missingVG && rs.Settings().Scope(im.Ref.VG) }
	deadline := rs.Boot.deadline(ctx)
	for rs.Uptime() < BootWindow && rs.Now().Before(deadline) && slices.ContainsFunc(found, late) {
		if rs.Sleep(ctx, 5*time.Second) != nil {
			return nil
		}
		for i := range found {
			im := &found[i]
			if !late(*im) {
				continue
			}
			// A multipath or LUKS path that resembled an LV may exist by now.
			var err error
			if im.Ref, im.LV, err = rs.Disks.Resolver.Resolve(im.Source); err != nil {
				return api.NewError(api.KindBadRequest, err.Error())
			}
			im.missingVG = im.LV
		}
		if err := rs.Locate(ctx, found); err != nil {
			return err
		}
	}
	return nil // libvirt reports the missing disk
}

// claimTypes refuses volume types with on-disk metadata of their own, which claims cannot protect.
func claimTypes(inv *Listing, v model.Volume) error {
	if is := inv.Unshareable(v); is != "" {
		return api.Errorf(api.KindUnsupported, "%s is %s, which virtlvm does not protect in a volume group without lvmlockd; "+
			"to convert the volume group, deactivate its volumes on all hosts and run %s (prerequisites: "+
			"/usr/share/doc/virtlvm/how-to/set-up-hosts.md)", v.Name(), is, api.Advise("vgchange --lock-type sanlock %s", v.VG))
	}
	return nil
}

// checkVanished refuses a path in a known VG that LVM no longer sees. Unknown does not mean unmanaged.
func (rs *Resolver) checkVanished(ref domain.Ref) error {
	devices, err := rs.LVM.Devices()
	if err != nil {
		return api.Errorf(api.KindLocking, "cannot read this host's devices: %v", err)
	}
	known := false
	for _, d := range devices {
		if vg, _, ok := lvm.SplitMapperName(d.Name); ok && vg == ref.VG && strings.HasPrefix(d.UUID, "LVM-") {
			known = true
		}
	}
	known = known || len(rs.Settings().Claims[ref.VG]) > 0
	for _, vg := range rs.Scope.VGs() {
		known = known || vg.Name == ref.VG && vg.LockType != "none"
	}
	if !known {
		return nil
	}
	return api.Errorf(api.KindLocking, "LVM cannot find volume group %s, although it has active devices or was previously visible on this "+
		"host; check its storage paths and the devices file or filter in lvm.conf (%s)", ref.VG, api.Advise("vgs %s", ref.VG))
}
