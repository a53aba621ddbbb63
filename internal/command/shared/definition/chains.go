package definition

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// repoint applies Change.Disks to the disks that are layers of the guest, or were.
func (u Updater) repoint(ctx context.Context, c Change, dom *domain.Domain) error {
	changed, err := u.changedChains(ctx, c, dom)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		return u.Refinish(ctx, dom) // libvirt may have made the change
	}
	return u.edit(ctx, dom, func(doc []byte) ([]byte, error) { return derive.WithChains(doc, dom.Name, changed) })
}

// CheckChains is Check for a Change that consists of these disks.
func (u Updater) CheckChains(ctx context.Context, guest *domain.Domain, disks map[string][]api.Image) error {
	dom, err := u.Lookup.Definition(guest.Name, guest.UUID)
	if dom == nil {
		return err
	}
	changed, err := u.changedChains(ctx, Change{Disks: disks}, dom)
	if len(changed) == 0 {
		return err
	}
	before, err := u.Lookup.Document(dom.Name)
	if err != nil {
		return err
	}
	after, err := derive.WithChains(before, dom.Name, changed)
	if err != nil {
		return err
	}
	return u.Check(ctx, before, after)
}

func (u Updater) changedChains(ctx context.Context, c Change, dom *domain.Domain) (map[string][]api.Image, error) {
	changed := map[string][]api.Image{}
	for _, d := range dom.Disks {
		images := c.Disks[d.Target]
		declared := append([]domain.Source{d.Source}, d.Backing...)
		if len(images) == 0 || slices.EqualFunc(declared, images, func(s domain.Source, i api.Image) bool { return s.Path == i.Path }) {
			continue
		}
		related, err := u.related(ctx, dom, d, images, c.SameTop)
		if err != nil {
			return nil, err
		}
		if related {
			changed[d.Target] = images
		}
	}
	return changed, nil
}

// related reports whether a disk is an earlier or the same state of a chain.
func (u Updater) related(ctx context.Context, dom *domain.Domain, d domain.Disk, chain []api.Image, sameTop bool) (bool, error) {
	depth := slices.IndexFunc(chain, func(i api.Image) bool {
		return u.Lookup.ImageName(domain.Source{Path: i.Path}) == u.Lookup.ImageName(d.Source)
	})
	switch {
	case sameTop, d.Role != model.RoleWritable, d.Transient:
		return depth == 0, nil
	case depth >= 0:
		return true, nil
	}
	v, _, err := u.VolumeOf(ctx, dom, d)
	if inventory.IsGone(err) {
		return true, nil
	}
	return v.Retired() || v.HasTag(model.TagLayer+dom.UUID), err
}
