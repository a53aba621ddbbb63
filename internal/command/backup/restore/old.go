package restore

import (
	"context"
	"maps"
	"regexp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

func (p plan) restores(target string) bool {
	return slices.ContainsFunc(p.Disks, func(d disk) bool { return d.Target == target })
}

// planOld finds the volumes from which a host could start the original guest with its data from before the restore. p.Own
// names those that a definition or a tag, rather than only their name, connects with the guest. present is this host's definition,
// or nil.
func (k restorer) planOld(ctx context.Context, p *plan, present *domain.Domain, original lookup.Guest) error {
	if p.KeepDisks {
		return nil
	}
	candidates, err := k.candidates(ctx, *p, present)
	if err != nil {
		return err
	}

	// These are the hosts whose definition has neither a lost disk nor one of the candidates.
	unaccounted := slices.DeleteFunc(slices.Clone(p.Elsewhere), func(host string) bool {
		there, _ := original.On(host)
		return slices.ContainsFunc(there.Disks, p.Lost.Breaks)
	})
	for _, v := range candidates {
		uses := k.Engine.Describe(ctx, v, "").Uses
		for _, u := range uses {
			if u.Guest == p.Name && u.Part == api.PartDisk {
				unaccounted = slices.DeleteFunc(unaccounted, func(host string) bool { return host == u.Host })
			}
		}

		usedByOther := slices.ContainsFunc(uses, func(u api.VolumeUse) bool { return u.Guest != p.Name })
		owner, owned := v.OwningGuest()
		ownedByOther := owned && owner != p.UUID
		isAnothers := usedByOther || ownedByOther
		if isAnothers || !startable(v) || p.Lost.Has(v.Name()) {
			continue
		}
		if p.Lost.Strands(v.Name()) {
			p.Stranded = append(p.Stranded, v.Name())
			continue
		}
		if err := k.SharedVGs().CheckAllLUNs(ctx, v.VG); err != nil {
			return err
		}
		if err := k.checkLockable(ctx, *p, v); err != nil {
			return err
		}
		p.Old = append(p.Old, command.VolumeTarget(v, false))
		survivor, _ := p.Remains.find(v)
		if len(uses) > 0 || v.HasTag(model.TagLayer+p.UUID) || (survivor.Own && !survivor.ByName) {
			p.Own = append(p.Own, v.Name())
		}
	}

	if present == nil && len(unaccounted) > 0 {
		return refuse.InUse("guest %s is defined on %s with disks that are missing or not in its backups; "+
			"restore it with --host %[2]s, or undefine it there", p.Name, unaccounted[0])
	}
	return nil
}

// checkLockable verifies that the restore can lock a volume that it supersedes. A guest that still runs holds its own.
func (k restorer) checkLockable(ctx context.Context, p plan, v model.Volume) error {
	if p.runsOn != "" {
		return nil
	}
	return k.Locking().UnlessRetained(ctx, v, k.Sources().Readable(ctx, v, false))
}

// oldBases returns plan.Bases, as far as the chains can be read. No later command connects them with the guest.
func (k restorer) oldBases(ctx context.Context, p plan, present *domain.Domain) (names []string) {
	if present == nil || len(p.Lost.Volumes) > 0 {
		return nil
	}
	for _, d := range present.Disks {
		if !p.restores(d.Target) {
			continue
		}
		layers, unread := k.Engine.Chain(ctx, d)
		tolerate.Warn(ctx, "find the backing images of a replaced disk", unread)
		for depth, l := range layers {
			isBackingVolume := depth > 0 && l.Volume != ""
			if !isBackingVolume || slices.Contains(names, l.Volume) {
				continue
			}
			v, err := k.Engine.Lookup(ctx, l.Volume)
			if err != nil { // it is only not mentioned
				continue
			}
			if !v.Template() && !v.Frozen() {
				names = append(names, l.Volume)
			}
		}
	}
	return names
}

// droppedVolumes returns the volumes that the guest loses without a replacement, because its restored definition lacks them.
func (k restorer) droppedVolumes(ctx context.Context, p plan, present, restored *domain.Domain) (dropped []command.Target) {
	volumes := k.GuestDisks().DroppedVolumes(ctx, present, restored)
	for _, target := range slices.Sorted(maps.Keys(volumes)) {
		if v := volumes[target]; !slices.Contains(p.oldNames(), v.Name()) && !p.Lost.Strands(v.Name()) {
			dropped = append(dropped, command.VolumeTarget(v, true))
		}
	}
	return dropped
}

func droppedNote(t command.Target) string {
	return t.Name + " is not in the backup, and is kept as an unattached volume"
}

// attributeDropped tags the dropped volumes, so that guest.delete accounts for them. The restore is past its commit point, so
// a lasting failure is only a warning.
func (k restorer) attributeDropped(ctx context.Context, w activation.Owner, p plan) error {
	for _, t := range p.Dropped {
		err := k.tagUnlessReplaced(ctx, w, t, model.TagGuest+p.UUID)
		if kind.IsTransient(ctx, err) {
			return err
		}
		if err != nil && !inventory.IsGone(err) {
			api.Warn(ctx, api.WarnOther, "", "cannot tag %s, so 'virtlvm guest delete' will not list it: %v", t.Name, err)
		}
	}
	return nil
}

func (k restorer) tagUnlessReplaced(ctx context.Context, w activation.Owner, t command.Target, tag string) error {
	v, err := k.Engine.Lookup(ctx, t.Name)
	if err != nil || v.ID != t.Volume {
		return err
	}
	return k.Engine.Retag(ctx, w, v, []string{tag}, nil)
}

// restoredSuffix matches what planDisks appends to the volume names of the original guest.
var restoredSuffix = regexp.MustCompile(`-r[0-9a-f]{6}$`)

// Created reports whether a volume has a name that a restore of its guest gives it.
func Created(volume string) bool { return restoredSuffix.MatchString(volume) }

// restoredEarlier reports whether a volume has a name that a restore gives to one of the plan's disks.
func (p plan) restoredEarlier(v model.Volume) bool {
	suffix := restoredSuffix.FindString(v.LV)
	if suffix == "" {
		return false
	}
	return slices.ContainsFunc(p.Disks, func(d disk) bool { return v.Name() == copies.DiskVolumeName(v.VG, p.Name, d.Target)+suffix })
}

// startable reports whether a guest could write to a volume.
func startable(v model.Volume) bool {
	return managedlv.CheckCurrent(v) == nil && !v.HasTag(model.TagShared)
}

// candidates returns the volumes of the disks that are restored. Unless this host has a current definition, it adds
// the guest's surviving disks and snapshot layers, the volumes of earlier restores and the sources of its latest backup.
func (k restorer) candidates(ctx context.Context, p plan, present *domain.Domain) ([]model.Volume, error) {
	names, isCurrent, err := k.definedVolumes(ctx, p, present)
	if err != nil {
		return nil, err
	}
	if !isCurrent {
		names = append(names, k.latestSources(ctx, p)...)
	}
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return nil, err
	}

	var candidates []model.Volume
	for _, v := range all {
		if survivor, found := p.Remains.find(v); found {
			if survivor.Own && p.replaces(survivor) {
				candidates = append(candidates, v)
			}
			continue
		}
		if wasDetached := len(p.Remains.Detached) > 0 && v.HasTag(model.TagGuest+p.UUID); wasDetached {
			continue
		}
		mayBeADisk := v.HasTag(model.TagLayer+p.UUID) || p.restoredEarlier(v)
		if slices.Contains(names, v.Name()) || (!isCurrent && mayBeADisk) {
			candidates = append(candidates, v)
		}
	}
	return candidates, nil
}

// definedVolumes names the volumes that a definition has for the restored disks. It is current if the guest could start from them all.
func (k restorer) definedVolumes(ctx context.Context, p plan, dom *domain.Domain) (names []string, isCurrent bool, _ error) {
	if dom == nil {
		return nil, false, nil
	}
	isCurrent = true
	for _, d := range dom.Disks {
		if d.Role != model.RoleWritable || !p.restores(d.Target) {
			continue
		}
		v, managed, err := k.GuestDisks().VolumeOf(ctx, dom, d)
		isGone := inventory.IsGone(err) || p.Lost.Has(k.Local().ImageName(d.Source))
		if err != nil && !isGone {
			return nil, false, err
		}
		names = append(names, v.Name())
		if isGone || !managed || !startable(v) {
			isCurrent = false
		}
	}
	return names, isCurrent, nil
}

// latestSources names the volumes from which the guest's latest readable backup has the restored disks.
func (k restorer) latestSources(ctx context.Context, p plan) (names []string) {
	ids, unread := k.repo(p).IDs(ctx)
	tolerate.Warn(ctx, "find the volumes of the latest backup", unread)
	for _, id := range slices.Backward(ids) {
		m, err := k.repo(p).Load(ctx, id)
		if err != nil || m.UUID != p.UUID {
			continue
		}
		for _, d := range m.Disks {
			if p.restores(d.Target) {
				names = append(names, d.Source)
			}
		}
		return names
	}
	return nil
}

// acquireOld locks the old volumes that still exist, so that no host can start the guest.
func (k restorer) acquireOld(ctx context.Context, w activation.Owner, p plan) ([]model.Volume, error) {
	var held []model.Volume
	for _, t := range p.Old {
		v, err := k.Engine.Acquire(ctx, w, t.Name, model.RoleWritable)
		if inventory.IsGone(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := managedlv.Unreplaced(v, t.Volume); err != nil {
			return nil, err
		}
		held = append(held, v)
	}
	return held, nil
}

func (p plan) oldNames() []string { return namesOf(p.Old) }

func namesOf(targets []command.Target) (names []string) {
	for _, t := range targets {
		names = append(names, t.Name)
	}
	return names
}
