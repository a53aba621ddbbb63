package restore

import (
	"context"
	"slices"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
)

// planIdentities gives each new volume the identity of the disk that it restores, and corrects p.Old, which was chosen by target.
func (k restorer) planIdentities(ctx context.Context, p *plan, b backupdir.Backup) error {
	if p.New {
		for i, d := range p.Disks {
			p.Disks[i].Tags = model.WithDisk(d.Tags, model.NewDisk(p.UUID, d.To))
		}
		return nil
	}
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return err
	}
	disks := model.DisksOf(all)
	var restored []string
	for i, d := range p.Disks {
		c := b.Chain(d.Target)
		identity, recorded := model.ParseDisk(c.Tag)
		if !recorded {
			identity = disks.Of(k.replaced(ctx, *p, c))
		}
		identity, err = k.succeed(ctx, p, disks, identity, d)
		if err != nil {
			return err
		}
		p.Disks[i].Tags = model.WithDisk(d.Tags, identity)
		restored = append(restored, identity.ID)
	}
	// A disk that was assigned or kept from another guest, and has merely taken the target of a restored one, keeps its data.
	p.Old = slices.DeleteFunc(p.Old, func(t command.Target) bool {
		old := disks.Of(disks[t.Volume.LV])
		wasGiven := old.Owner != "" || disks.LeftByOther(disks[t.Volume.LV], p.UUID)
		return wasGiven && !slices.Contains(restored, old.ID)
	})
	return nil
}

// succeed returns the identity of a restored disk, and adds its present volume to p.Old. If the guest no longer has
// that volume, it stays as it is and the restored copy is a new disk.
func (k restorer) succeed(ctx context.Context, p *plan, disks model.Disks, saved model.Disk, d disk) (model.Disk, error) {
	current := disks.Current(saved.ID)
	isReplaced := slices.ContainsFunc(current, func(v model.Volume) bool { return slices.Contains(p.oldNames(), v.Name()) })
	for _, v := range current {
		saved = disks.Of(v) // it may have been assigned since
		uses := k.Engine.Describe(ctx, v, "").Uses
		attached := slices.ContainsFunc(uses, func(u api.VolumeUse) bool { return u.UUID == p.UUID })
		attached = attached || p.Remains.owns(v)
		isOwn := attached || !saved.Foreign(p.UUID)
		hasReturned := isOwn && isReplaced && len(uses) == 0 // it was lost during an earlier restore
		if hasReturned || p.Lost.Strands(v.Name()) {
			continue
		}
		if isOwn && slices.Contains(p.oldNames(), v.Name()) {
			continue
		}

		usedByOthers := slices.ContainsFunc(uses, func(u api.VolumeUse) bool { return u.UUID != p.UUID })
		usedOnlyByGuest := attached && !usedByOthers
		isReplaceable := usedOnlyByGuest && startable(v) && saved.Owner != ""
		if !isReplaceable {
			api.Warn(ctx, api.WarnOther, "", "%s was disk %s at the backup; it stays as it is, and %s is a new disk",
				v.Name(), d.Target, p.nameFor(ctx, d))
			return model.NewUnassignedDisk(d.To, uuid.NewV4().String()), nil
		}
		if err := k.checkLockable(ctx, *p, v); err != nil {
			return saved, err
		}
		p.Old = append(p.Old, command.VolumeTarget(v, false))
		p.Own = append(p.Own, v.Name())
	}
	return saved, nil
}
