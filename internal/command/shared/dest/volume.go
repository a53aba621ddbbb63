package dest

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// Volume is a new volume. It has the tag of its command permanently, and the incomplete tag until it is committed.
type Volume struct {
	deps.Deps
	Work activation.Owner
	Name string
	// Tags and Properties are set by Commit.
	Tags       []string
	Properties model.Properties
	// Drop are further tags that Commit removes.
	Drop []string
	// Guest is the UUID of the existing guest, if any, whose leftover it is until it is committed.
	Guest string
	// Claims are tags that it has from Create until Commit.
	Claims []string
	// KeepSize prevents Commit from trimming a thin volume.
	KeepSize bool
}

// NewVolume returns a new volume that gets tags when it is committed.
func NewVolume(d deps.Deps, w activation.Owner, name string, tags ...string) Volume {
	return Volume{Deps: d, Work: w, Name: name, Tags: tags}
}

func (d Volume) String() string { return d.Name }

func (d Volume) incompleteTag() string { return model.TagIncomplete + d.Work.Key }

// Create implements Dest. The command then holds the volume exclusively.
func (d Volume) Create(ctx context.Context, s Spec) (Target, error) {
	extent, _, err := d.Engine.ExtentSize(ctx, managedlv.VGOf(d.Name))
	if err != nil {
		return Target{}, err
	}
	tags := slices.Concat(s.Tags, d.Claims, model.LeftoverTags(d.Guest))
	v, err := d.Engine.Create(ctx, d.Work, d.Name, copyplan.RoundUp(s.Size, extent), tags...)
	if err != nil {
		return VolumeTarget(v), err
	}

	if s.Format == storage.Raw {
		s.Copied = cmp.Or(s.Copied, s.Size)
	}
	if s.Copied <= 0 || s.Copied >= v.Size {
		return VolumeTarget(v), nil
	}
	const largestCluster = 2 * managedlv.Mebibyte
	head := v
	head.Size = min(v.Size, copyplan.RoundUp(copyplan.RoundUp(s.Copied+largestCluster, managedlv.Mebibyte), extent))
	return VolumeTarget(v), d.Zeroer().ZeroRange(ctx, head, s.Copied/managedlv.Mebibyte*managedlv.Mebibyte)
}

// State implements Dest.
func (d Volume) State(ctx context.Context) (State, model.Volume, error) {
	v, err := d.Engine.Lookup(ctx, d.Name)
	isAnother := err == nil && !v.HasTag(model.TagCommand+d.Work.Key)
	if inventory.IsGone(err) || isAnother {
		return Absent, model.Volume{}, nil
	}
	return d.stateOf(v), v, err
}

func (d Volume) stateOf(v model.Volume) State {
	switch {
	case v.IncompleteByOther(d.Work.Key) && !d.Locking().Holds(d.Work, v):
		return Foreign
	case v.HasTag(d.incompleteTag()):
		return Incomplete
	}
	return Complete
}

// Commit implements Dest. A thin volume is trimmed to its image first.
func (d Volume) Commit(ctx context.Context) (lost string, err error) {
	state, v, err := d.State(ctx)
	if err != nil {
		return "", err
	}
	return d.commit(ctx, state, v, slices.Concat(d.Drop, d.Claims, model.LeftoverTags(d.Guest)))
}

func (d Volume) commit(ctx context.Context, state State, v model.Volume, stale []string) (lost string, err error) {
	switch state {
	case Absent:
		return d.Name + " was removed or replaced", nil
	case Foreign:
		return "this host went down, and another command has since modified " + d.Name, nil
	case Complete, Unknown:
		return "", nil
	}
	if !d.KeepSize {
		if err := d.Destinations().TrimCopy(ctx, d.Work, v, d.Tags); err != nil {
			return "", err
		}
	}
	if err := d.Engine.Inherit(ctx, d.Work, v, d.Properties); err != nil {
		return "", err
	}
	stale = slices.DeleteFunc(stale, func(tag string) bool { return tag == d.incompleteTag() || slices.Contains(d.Tags, tag) })
	stale = append([]string{d.incompleteTag()}, stale...)
	link := d.Engine.FirstLink(ctx, d.Work, retagged(v, d.Tags, stale))
	return "", d.Engine.Retag(ctx, d.Work, v, slices.Concat(d.Tags, link), stale)
}

// retagged returns a volume as LVM will list it after a change of its tags.
func retagged(v model.Volume, add, del []string) model.Volume {
	tags := slices.DeleteFunc(slices.Concat(v.Tags, add), func(tag string) bool { return slices.Contains(del, tag) })
	v.Tags = api.SortedSet(tags)
	return v
}

// Discard implements Dest. The volume holds guest data, so zero_on_delete applies. The engine keeps a volume that is
// not the command's, that anything refers to, or that another command has started to write.
func (d Volume) Discard(ctx context.Context) (note api.Text, err error) {
	var wipe func(model.Volume) error
	if d.ZeroFirst(ctx, managedlv.VGOf(d.Name)) {
		wipe = func(v model.Volume) error {
			err := d.Zeroer().ZeroRange(ctx, v, 0)
			if err != nil && !kind.IsOutcomeOpen(ctx, err) {
				return refuse.InUse("%v", err)
			}
			return err
		}
	}
	return managedlv.KeptNote(d.Name, d.Engine.RemoveIncomplete(ctx, d.Work, d.Name, wipe))
}
