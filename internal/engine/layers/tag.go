package layers

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

func (gu *Guard) tagAll(ctx context.Context, changes []change) (failed error) {
	for _, c := range changes {
		if err := gu.tag(view.New(ctx), c); err != nil {
			failed = errors.Join(failed, api.WrapError(api.KindOf(err), fmt.Sprintf(
				"cannot tag the outdated layers of disk %s of guest %s, so they remain locked: %v", c.disk.Target, message.Quote(c.guest.Name), err), err))
		}
	}
	return failed
}

// tag updates the positions only after all tags, so that an interrupted call is repeated.
func (gu *Guard) tag(ctx context.Context, c change) error {
	if !gu.commanded(c.guest.UUID, c.holds) {
		chain, err := gu.chain(ctx, c.disk)
		if err != nil {
			return err
		}
		for _, e := range append(edits(c, chain), gu.reviveOverlay(c, chain)...) {
			if err := gu.apply(ctx, c.guest, e); err != nil {
				return err
			}
			gu.passIdentity(ctx, c, chain, e)
		}
	}
	positions := map[hold.Key]model.Position{}
	for _, h := range c.holds {
		p := h.Position
		if p.Top = p.Top != moved(p, c.disk); !c.live {
			p = model.Position{}
		}
		positions[hold.KeyOf(h)] = p
	}
	gu.place(ctx, positions)
	return nil
}

// commanded reports whether a command holds the guest's record or one of the volumes. It then sets the tags itself.
func (gu *Guard) commanded(uuid string, holds []model.Hold) bool {
	return gu.Holds.Any(func(h model.Hold) bool {
		_, guest, _ := model.CommandOf(h.Owner)
		worksOnGuest := guest == uuid && h.Phase != model.PhaseEnding && !model.IsRegistry(h.Owner)
		if !worksOnGuest {
			return false
		}
		return h.Target().LV == model.RecordLV(uuid) || slices.ContainsFunc(holds, func(o model.Hold) bool { return o.Volume == h.Volume })
	})
}

// layer is a managed volume in a chain. A data file has the depth of its image.
type layer struct {
	model.Volume
	depth int
	qcow2 bool
}

// chain returns the managed volumes of a disk. libvirt omits detected backing images once the guest has stopped.
func (gu *Guard) chain(ctx context.Context, disk domain.Disk) (chain []layer, err error) {
	sources, err := gu.Sources(ctx, disk)
	for depth, image := range sources {
		for source := &image; source != nil; source = source.Data {
			v, managed, err := gu.locate(ctx, *source)
			if err != nil {
				return nil, err
			}
			if managed {
				chain = append(chain, layer{v, depth, source.Format == "qcow2"})
			}
		}
	}
	return chain, err
}

func (gu *Guard) locate(ctx context.Context, source domain.Source) (v model.Volume, managed bool, err error) {
	ref, isLV, _ := gu.Resolver.Disks.Resolver.Resolve(source) //nolint:errcheck // adoption reports an unresolved source
	images := []inventory.Image{{Found: domain.Found{Source: source, Role: model.RoleBacking, Ref: ref, LV: isLV}}}
	if err = gu.Resolver.Locate(ctx, images); inventory.IsGone(err) {
		err = nil
	}
	return images[0].Need.Volume, images[0].Managed, err
}

// edit is a change to the tags of one volume.
type edit struct {
	volume   model.Volume
	add, del []string
}

// edits lists the tag changes for a disk. Those that forbid a start come before those that allow one.
func edits(c change, chain []layer) (all []edit) {
	// A definition whose top layer was the target of a commit during this run records a pivot.
	recordsPivot := c.pivotedDown(chain) && chain[0].HasTag(model.TagModified) && !chain[0].HasTag(model.TagSuperseded)
	c.live = c.live || recordsPivot
	if !c.live && slices.ContainsFunc(chain, func(l layer) bool { return l.HasTag(model.TagSuperseded) }) {
		return nil // the definition is out of date
	}
	superseded, qcow2 := []string{model.TagSuperseded}, []string{model.TagFormat + "qcow2"}
	former := 0 // depth of the former top layer
	for _, h := range c.holds {
		switch i := slices.IndexFunc(chain, func(l layer) bool { return l.ID == h.Volume }); {
		case !h.Position.Top:
		case i >= 0:
			former = max(former, chain[i].depth)
		case c.live:
			left := edit{volume: h.Target(), add: superseded}
			if c.pivotedDown(chain) { // the image no longer matches its backing image, and must not keep that in use
				left.volume.Tags, left.del = qcow2, qcow2
			}
			all = append(all, left)
		}
	}
	for _, l := range slices.Backward(chain) {
		switch {
		case l.Template(), l.depth > former:
		case l.depth > 0:
			all = append(all, edit{l.Volume, model.FrozenTags(), superseded})
		case c.live:
			all = append(all, edit{l.Volume, modified(l.Volume), append(model.FrozenTags(), superseded...)})
		}
		// The header of a new overlay protects its backing image even when no definition names the overlay.
		if l.depth < former && l.qcow2 && l.Format() == "" {
			all = append(all, edit{volume: l.Volume, add: qcow2})
		}
	}
	return all
}

// pivotedDown reports whether the top layer of a disk was one of its backing images.
func (c change) pivotedDown(chain []layer) bool {
	return len(chain) > 0 && chain[0].depth == 0 && slices.ContainsFunc(c.holds, func(h model.Hold) bool { return h.Volume == chain[0].ID && !h.Position.Top })
}

// modified returns the tag for a volume that is being written, if a snapshot relies on its content.
func modified(v model.Volume) []string {
	if _, owned := v.OwningGuest(); owned && v.Frozen() {
		return []string{model.TagModified}
	}
	return nil
}

// tagCommitTargets marks the snapshot layers into which a block job of the administrator commits.
func (gu *Guard) tagCommitTargets(ctx context.Context, d *domain.Domain) (failed error) {
	for _, disk := range d.Disks {
		var target *domain.Source // the last one: a commit also rewrites the header of an overlay
		for _, im := range disk.Images() {
			if im.Role == model.RoleMirror {
				target = &im.Source
			}
		}
		if target == nil || !guarded(disk) || gu.commanded(d.UUID, nil) {
			continue
		}
		v, _, err := gu.locate(ctx, *target)
		failed = errors.Join(failed, err, gu.apply(ctx, d, edit{volume: v, add: modified(v)}))
	}
	return failed
}

func (gu *Guard) apply(ctx context.Context, guest *domain.Domain, e edit) error {
	v := e.volume
	add := slices.DeleteFunc(slices.Clone(e.add), v.HasTag)
	del := slices.DeleteFunc(slices.Clone(e.del), func(tag string) bool { return !v.HasTag(tag) })
	if len(add)+len(del) == 0 || !gu.Settings().Scope(v.VG) {
		return nil
	}
	if err := gu.Resolver.Scope.CheckMutable(v.VG); err != nil {
		gu.Log.Warn("cannot tag an outdated layer; update the guest's definition on the other hosts", "guest", guest.Name, "volume", v.Name(), "err", err)
		return nil
	}
	ctx = executor.WithCause(ctx, &executor.Cause{Text: "changed disk of guest " + message.Quote(guest.Name)})
	if slices.Contains(add, model.TagSuperseded) { // the volume may be reused for another image
		now, err := gu.Resolver.Catalog.ResolveName(ctx, v.Name())
		if err != nil && !inventory.IsGone(err) {
			return err
		}
		del = append(del, now.TagsWith(model.TagLink)...)
	}
	if err := gu.Retag(ctx, []model.Volume{v}, add, del); err != nil && !inventory.IsGone(err) {
		return err
	}
	gu.Log.Info("tagged a layer of a changed disk", "guest", guest.Name, "volume", v.Name(), "added", add, "deleted", del)
	return nil
}
