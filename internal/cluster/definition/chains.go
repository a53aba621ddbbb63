package definition

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// repoint applies request.Disks to the disks that are layers of the guest, or were.
func (e Editor) repoint(ctx context.Context, t *Turn, r request, dom *domain.Domain) error {
	changed, err := e.changedChains(ctx, r, dom)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		return e.refinish(ctx, t, dom) // libvirt may have made the change
	}
	return e.edit(ctx, t, dom, func(doc []byte) ([]byte, error) { return domainedit.WithChains(doc, dom.Name, changed) })
}

// CheckChains is Check for a Switch to these disks.
func (e Editor) CheckChains(ctx context.Context, guest *domain.Domain, disks map[string][]api.Image) error {
	dom, err := e.Lookup.Definition(guest.Name, guest.UUID)
	if dom == nil {
		return err
	}
	changed, err := e.changedChains(ctx, request{Disks: disks}, dom)
	if len(changed) == 0 {
		return err
	}
	before, err := e.Lookup.Document(dom.Name)
	if err != nil {
		return err
	}
	after, err := domainedit.WithChains(before, dom.Name, changed)
	if err != nil {
		return err
	}
	return e.Check(ctx, before, after)
}

func (e Editor) changedChains(ctx context.Context, r request, dom *domain.Domain) (map[string][]api.Image, error) {
	changed := map[string][]api.Image{}
	for _, d := range dom.Disks {
		images := r.Disks[d.Target]
		declared := append([]domain.Source{d.Source}, d.Backing...)
		if len(images) == 0 || slices.EqualFunc(declared, images, func(s domain.Source, i api.Image) bool { return s.Path == i.Path }) {
			continue
		}
		related, err := e.related(ctx, dom, d, images, r.SameTop)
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
func (e Editor) related(ctx context.Context, dom *domain.Domain, d domain.Disk, chain []api.Image, sameTop bool) (bool, error) {
	depth := slices.IndexFunc(chain, func(i api.Image) bool {
		return e.Lookup.ImageName(domain.Source{Path: i.Path}) == e.Lookup.ImageName(d.Source)
	})
	switch {
	case sameTop, d.Role != model.RoleWritable, d.Transient:
		return depth == 0, nil
	case depth >= 0:
		return true, nil
	}
	v, _, err := e.VolumeOf(ctx, dom, d)
	if inventory.IsGone(err) {
		return true, nil
	}
	return v.Retired() || v.HasTag(model.TagLayer+dom.UUID), err
}
