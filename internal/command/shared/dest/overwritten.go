package dest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/inventory"
)

// Overwritten is an existing volume whose data is replaced. The caller acquires it, and checks that nothing depends on
// its content, before Create.
type Overwritten struct {
	Volume
	// ID is zero if the plan is not known, and the volume may then also be a new one.
	ID model.VolumeID
	// Was contains its tags at planning. They can include this command's own if the executor lost its journal and
	// received the request again.
	Was []string
}

// Create implements Dest. It extends a volume that is too small.
func (d Overwritten) Create(ctx context.Context, s Spec) (Target, error) {
	v, err := managedlv.LookupPlanned(ctx, d.Engine, d.Name, d.ID)
	if err != nil {
		return Target{}, err
	}
	if s.Size > v.Size {
		v, err = d.extend(ctx, v, s.Size)
		if err != nil {
			return Target{}, err
		}
	}
	// The copy invalidates the progress of an interrupted erase.
	erased := slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return !strings.HasPrefix(tag, model.TagErased) })
	return VolumeTarget(v), d.Engine.Retag(ctx, d.Work, v, []string{d.incompleteTag()}, erased)
}

func (d Overwritten) extend(ctx context.Context, v model.Volume, size int64) (model.Volume, error) {
	_, free, err := d.Engine.ExtentSize(ctx, v.VG)
	if err != nil {
		return v, err
	}
	if missing := size - v.Size; missing > free {
		return v, d.Sizer().NoRoom(ctx, v.VG, missing, free)
	}
	return d.Destinations().MakeRoom(ctx, d.Work, v, size)
}

// State implements Dest. The volume has the same tags before Create as after Commit.
func (d Overwritten) State(ctx context.Context) (State, model.Volume, error) {
	v, err := d.Engine.Lookup(ctx, d.Name)
	isAnother := err == nil && v.ID != cmp.Or(d.ID, v.ID)
	if inventory.IsGone(err) || isAnother {
		return Absent, model.Volume{}, nil
	}
	state := d.stateOf(v)
	if state == Complete && !v.HasTag(model.TagCommand+d.Work.Key) {
		state = Unknown
	}
	return state, v, err
}

// Commit implements Dest. All data is new, so it also removes the tags that earlier content and commands have left.
func (d Overwritten) Commit(ctx context.Context) (lost string, err error) {
	state, v, err := d.State(ctx)
	if err != nil {
		return "", err
	}
	stale := slices.Concat(managedlv.ContentTags(v), managedlv.EraseTags(v), v.TagsWith(model.TagExtending), v.TagsWith(model.TagExtendedFrom))
	if v.HasTag(model.TagSuperseded) {
		stale = append(stale, model.TagSuperseded)
		// Its identity has passed to the volume that replaced it.
		stale = append(stale, v.TagsWith(model.TagDisk)...)
		d.Tags = model.WithDisk(d.Tags, model.NewUnassignedDisk(v.Name(), d.Work.Key))
	}
	uuid, _ := v.HasTagOf(model.TagLeftover)
	return d.commit(ctx, state, v, append(stale, model.LeftoverTags(uuid)...))
}

// Discard implements Dest. The volume remains tagged as incomplete if it may have been written.
func (d Overwritten) Discard(ctx context.Context) (note api.Text, err error) {
	state, v, err := d.State(ctx)
	if err != nil {
		return api.Text{}, err
	}
	if state == Absent {
		return api.Textf("%s was removed or replaced", d.Name), nil
	}
	if state != Incomplete {
		return api.Text{}, nil
	}

	r, err := jobrun.Result(ctx, d.Jobs, d.Work.Key)
	if err != nil {
		return api.Text{}, err
	}
	if jobrun.MayHaveWritten(r) || slices.Contains(d.Was, d.incompleteTag()) {
		return api.Textf("%s is partially overwritten and remains incomplete, so no guest can start from it: "+
			"repeat the copy with --overwrite, or delete the volume", d.Name), nil
	}
	return api.Text{}, d.Engine.Retag(ctx, d.Work, v, nil, []string{d.incompleteTag()})
}
