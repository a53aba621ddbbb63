package volume

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

// volumeFlatten implements volume.flatten. A block pull or a job copies into the volume what it reads from its backing
// chain, and removes the backing image from its header last. The content of the disk is the same at every instant, so
// an interrupted command needs no rollback, and repeating it completes whatever is missing.
type volumeFlatten struct{ deps.Deps }

// flattenPlan is the stored plan.
type flattenPlan struct {
	api.FlattenArgs
	ID  model.VolumeID `json:"id"`
	Old int64          `json:"old"` // size of the volume before
	// Backing is the chain, nearest first, as "vg/lv" or paths. It is empty if there is nothing to copy.
	Backing []string `json:"backing,omitempty"`
	// Stale are the images that some definition still declares below a volume that is flat already.
	Stale []string `json:"stale,omitempty"`
	// Linked is set if the header names a backing image. Otherwise only a definition declares the chain.
	Linked bool       `json:"linked,omitempty"`
	Bytes  int64      `json:"bytes,omitempty"` // upper bound for the data to copy
	User   *deps.User `json:"user,omitempty"`  // the guest that runs with the volume
	PID    int        `json:"pid,omitempty"`   // of its QEMU
	// Link is the backing image as the header names it, for relink.
	Link api.Image `json:"link,omitzero"`
	// Protected is set if a tag keeps the backing image from being deleted.
	Protected bool `json:"protected,omitempty"`
	// Recorded is set if the pull begins only with a storage.Link, which then replaces Link and Protected.
	Recorded bool `json:"recorded,omitempty"`
}

func (k volumeFlatten) Place(ctx context.Context, a api.FlattenArgs) (string, error) {
	return k.HomeOf(ctx, a.Volume), nil // that host has the guest's secrets and backing files
}

func (k volumeFlatten) Plan(ctx context.Context, a api.FlattenArgs) (command.Plan, error) {
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err = cmp.Or(deps.CheckBandwidth(a.Bandwidth), err); err != nil {
		return command.Plan{}, err
	}
	a.Volume = v.Name()
	p := flattenPlan{FlattenArgs: a, ID: v.ID, Old: v.Size, Protected: len(backingTags(v)) > 0, Recorded: true}
	if p.User, err = k.UserOf(v); err != nil {
		return command.Plan{}, err
	}
	content, err := k.flattenable(ctx, p, v)
	if err == nil && p.User == nil {
		err = k.UnlessRetained(ctx, v, k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable))
		if err == nil {
			err = k.checkReadable(ctx, content)
		}
	}
	if err == nil && needsCopy(content) {
		p.Backing, p.Linked, p.Bytes = layerNames(content.Backing), content.Image.Header.Backing != "", k.backingData(ctx, content)
		p.Link = api.Image{Path: content.Image.Header.Backing, Format: content.Image.Header.BackingFormat}
		if len(content.Backing) > 0 {
			p.Link.Format = cmp.Or(p.Link.Format, content.Backing[0].Format)
		}
		err = k.checkRoom(ctx, p, content)
	} else if err == nil {
		p.Stale = k.declaredBacking(content)
	}
	if err != nil {
		return command.Plan{}, err
	}
	out := command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Volumes: []api.PlannedVolume{p.describe()}, Backend: p.copies(), Once: true}
	if p.User != nil {
		out.Targets = append(out.Targets, deps.GuestTarget(p.User.UUID, p.User.Guest))
		now, unread := k.Local().Running(p.User.Guest)
		if unread != nil {
			return command.Plan{}, unread
		}
		p.PID = now.PID
	}
	out.Record = p
	return out, nil
}

func (p flattenPlan) copies() bool { return len(p.Backing) > 0 || p.Linked }

func (p flattenPlan) former() []string { return slices.Concat(p.Backing, p.Stale) }

func (p flattenPlan) describe() api.PlannedVolume {
	v := api.PlannedVolume{Volume: p.Volume, To: p.Volume, Tier: api.TierStays, Reason: "it has no backing image"}
	if len(p.Backing) > 0 {
		v.Tier, v.Bytes, v.Reason = api.TierFull, p.Bytes, "the data of "+strings.Join(p.Backing, ", ")+" is copied into it"
	}
	if p.User != nil {
		v.Guest, v.Disk = p.User.Guest, p.User.Target
	}
	return v
}
