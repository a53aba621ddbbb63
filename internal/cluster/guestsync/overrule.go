package guestsync

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
)

// overruleSilent precedes a run that follows one whose host has not stored its end. libvirt may have changed the disks in
// the definition there, and they would lack everything that the new run writes. heard lists the hosts whose edits are merged.
func (r *Registry) overruleSilent(ctx context.Context, d *draft, heard []string) error {
	host := d.Run.Host.Name
	interrupted := d.Run.Open || d.Run.End == registration.EndStopped
	if !interrupted || host == "" || slices.Contains(heard, host) {
		return nil
	}
	return r.e.Editor.Retag(ctx, work(d.uuid), d.volume, []string{model.TagOverruled + host}, nil)
}

// dropOverruled makes this host's definition an outdated copy, if the record says so. An edit that leaves the disks alone stands.
func (r *Registry) dropOverruled(ctx context.Context, e registration.Entry) error {
	tag := model.TagOverruled + r.e.Host
	if listed, _ := r.e.Catalog.CachedRecord(e.UUID); !listed.HasTag(tag) {
		return nil
	}
	c, local, err := r.localChanges(e.UUID, e.Name, false)
	if err != nil {
		return err
	}
	edited := e.Guest.Relate(c.Definition, c.of(e.Guest).Base) == registration.Edited
	stands := edited && hasImagesOf(local.domain, e.Guest.Definition)
	if c.hasEdit(e.Guest) && !stands {
		if err := r.setAside(e, c.Definition); err != nil {
			return err
		}
	}
	return r.retag(ctx, e, nil, []string{tag})
}

// setAside lets the stored definition replace this host's, of which it keeps a copy.
func (r *Registry) setAside(e registration.Entry, local registration.Definition) error {
	if err := r.keepCopy(e.Name, local); err != nil {
		return err
	}
	r.e.Health.Event(api.EventGuest, e.Name, fmt.Sprintf(
		"another host has taken over %s without the last change to its definition here, which is kept in %s", e.Name, r.copyPath(e.Name, local)))
	return r.agree(e.UUID, changes{}, func(n *note) {
		n.Definition = registration.Superseded(local.Digest)
		n.Installing = ""
		n.Offered = nil
	})
}

// hasImagesOf reports whether a guest is known to declare the same backing chains as a definition.
func hasImagesOf(dom *domain.Domain, d registration.Definition) bool {
	other, err := domain.Parse([]byte(d.XML))
	if err != nil || dom == nil {
		return false
	}
	sameImage := func(a, b domain.Image) bool {
		return a.Source.String() == b.Source.String() && a.Source.Format == b.Source.Format
	}
	return slices.EqualFunc(dom.Disks, other.Disks, func(a, b domain.Disk) bool {
		return a.Target == b.Target && a.ChainEnd == b.ChainEnd && slices.EqualFunc(a.Images(), b.Images(), sameImage)
	})
}
