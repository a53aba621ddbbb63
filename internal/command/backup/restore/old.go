package restore

import (
	"context"
	"maps"
	"regexp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

func (p plan) restores(target string) bool {
	return slices.ContainsFunc(p.Disks, func(d disk) bool { return d.Target == target })
}

// oldVolumes finds the volumes from which a host could start the guest with its data from before the restore. own
// names those that a definition or a tag, rather than only their name, connects with the guest.
func (k restorer) oldVolumes(ctx context.Context, p plan) (old []command.Target, own []string, err error) {
	dom, err := k.defined(p)
	if err != nil || p.New {
		return nil, nil, err
	}
	candidates, err := k.candidates(ctx, p, dom)
	if err != nil {
		return nil, nil, err
	}
	unknown := slices.Clone(p.Elsewhere)
	for _, v := range candidates {
		uses := k.Engine.Describe(ctx, v, "").Uses
		for _, u := range uses {
			unknown = slices.DeleteFunc(unknown, func(host string) bool { return u.Host == host && u.Guest == p.Name && u.Part == api.PartDisk })
		}
		foreign := slices.ContainsFunc(uses, func(u api.VolumeUse) bool { return u.Guest != p.Name })
		if owner, owned := v.OwningGuest(); foreign || owned && owner != p.UUID || !startable(v) {
			continue
		}
		if err := k.UnlessRetained(ctx, v, k.Readable(ctx, v, false)); err != nil {
			return nil, nil, err
		}
		old = append(old, deps.VolumeTarget(v, false))
		if len(uses) > 0 || v.HasTag(model.TagLayer+p.UUID) {
			own = append(own, v.Name())
		}
	}
	if dom == nil && len(unknown) > 0 {
		return nil, nil, deps.InUse("guest %s is defined on %s with disks that are missing or not in its backups; restore it with --host %[2]s, or undefine it there", p.Name, unknown[0])
	}
	return old, own, nil
}

// oldBases returns plan.Bases, as far as the chains can be read. No later command connects them with the guest.
func (k restorer) oldBases(ctx context.Context, p plan) (names []string) {
	dom, _ := k.defined(p) //nolint:errcheck // oldVolumes reports an unreadable definition
	if dom == nil {
		return nil
	}
	for _, d := range dom.Disks {
		if !p.restores(d.Target) {
			continue
		}
		layers, unread := k.Engine.Chain(ctx, d)
		tolerate.Warn(ctx, "find the backing images of a replaced disk", unread)
		for i, l := range layers {
			if i == 0 || l.Volume == "" || slices.Contains(names, l.Volume) {
				continue
			}
			if v, err := k.Engine.Lookup(ctx, l.Volume); err == nil && !v.Template() && !v.Frozen() {
				names = append(names, l.Volume)
			}
		}
	}
	return names
}

// droppedVolumes returns the volumes that the guest loses without a replacement, because its restored definition lacks them.
func (k restorer) droppedVolumes(ctx context.Context, p plan, restored *domain.Domain) (dropped []command.Target) {
	now, _ := k.defined(p) //nolint:errcheck // oldVolumes reports an unreadable definition
	volumes := deps.DroppedVolumes(ctx, k.Deps, now, restored)
	for _, target := range slices.Sorted(maps.Keys(volumes)) {
		if v := volumes[target]; !slices.Contains(p.oldNames(), v.Name()) {
			dropped = append(dropped, deps.VolumeTarget(v, true))
		}
	}
	return dropped
}

func droppedNote(t command.Target) string {
	return t.Name + " is not in the backup, and is kept as an unattached volume"
}

// attributeDropped tags the dropped volumes, so that guest.delete accounts for them.
func (k restorer) attributeDropped(ctx context.Context, w activation.Work, p plan) error {
	for _, t := range p.Dropped {
		v, err := k.Engine.Lookup(ctx, t.Name)
		if err == nil && v.ID == t.Volume {
			err = k.Engine.Retag(ctx, w, v, []string{model.TagGuest + p.UUID}, nil)
		}
		if deps.Retryable(ctx, err) {
			return err
		} else if err != nil && !deps.IsNotFound(err) { // the restore is past its commit point
			api.Warn(ctx, api.WarnOther, "", "cannot tag %s, so 'virtlvm guest delete' will not list it: %v", t.Name, err)
		}
	}
	return nil
}

// restoredSuffix matches what planDisks appends to the volume names of the original guest.
var restoredSuffix = regexp.MustCompile(`-r[0-9a-f]{6}$`)

// Created reports whether a volume has a name that a restore of its guest gives it.
func Created(volume string) bool { return restoredSuffix.MatchString(volume) }

func (p plan) restoredEarlier(v model.Volume) bool {
	suffix := restoredSuffix.FindString(v.LV)
	return suffix != "" && slices.ContainsFunc(p.Disks, func(d disk) bool { return v.Name() == deps.DiskVolumeName(v.VG, p.Name, d.Target)+suffix })
}

func startable(v model.Volume) bool { return deps.CheckCurrent(v) == nil && !v.HasTag(model.TagShared) }

// candidates returns the volumes of the disks that are restored. Unless this host has a current definition, it adds
// the guest's snapshot layers, the volumes of earlier restores and the sources of its latest backup.
func (k restorer) candidates(ctx context.Context, p plan, dom *domain.Domain) ([]model.Volume, error) {
	var names []string
	current := dom != nil
	for i := 0; dom != nil && i < len(dom.Disks); i++ {
		if d := dom.Disks[i]; d.Role == model.RoleWritable && p.restores(d.Target) {
			v, managed, err := k.VolumeOf(ctx, dom, d)
			if err != nil && !deps.IsNotFound(err) {
				return nil, err
			}
			names, current = append(names, v.Name()), current && managed && err == nil && startable(v)
		}
	}
	if !current {
		names = append(names, k.latestSources(ctx, p)...)
	}
	all, err := k.Engine.ManagedVolumes(ctx)
	return slices.DeleteFunc(slices.Clone(all), func(v model.Volume) bool {
		return !slices.Contains(names, v.Name()) && (current || !v.HasTag(model.TagLayer+p.UUID) && !p.restoredEarlier(v))
	}), err
}

func (k restorer) latestSources(ctx context.Context, p plan) (names []string) {
	ids, unread := k.repo(p).IDs(ctx)
	tolerate.Warn(ctx, "find the volumes of the latest backup", unread)
	for _, id := range slices.Backward(ids) {
		if m, err := k.repo(p).Load(ctx, id); err == nil && m.UUID == p.UUID {
			for _, d := range m.Disks {
				if p.restores(d.Target) {
					names = append(names, d.Source)
				}
			}
			break
		}
	}
	return names
}

// acquireOld locks the old volumes that still exist, so that no host can start the guest.
func (k restorer) acquireOld(ctx context.Context, w activation.Work, p plan) (held []model.Volume, err error) {
	for _, t := range p.Old {
		v, err := k.Engine.Acquire(ctx, w, t.Name, model.RoleWritable)
		if deps.IsNotFound(err) {
			continue
		}
		if err == nil {
			err = deps.Unreplaced(v, t.Volume)
		}
		if err != nil {
			return nil, err
		}
		held = append(held, v)
	}
	return held, nil
}

func (p plan) oldNames() (names []string) {
	for _, t := range p.Old {
		names = append(names, t.Name)
	}
	return names
}
