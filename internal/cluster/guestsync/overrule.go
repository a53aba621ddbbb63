package guestsync

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/domain"
)

// overruleSilent precedes a run that follows one whose host has not stored its end, or a command whose host has not finished it.
// The disks in the definition there may have changed, and would lack everything that the new run writes. heard lists the hosts
// whose edits are merged.
func (r *Registry) overruleSilent(ctx context.Context, d *recordDraft, heard []string) error {
	intent, err := record.Record{Volume: d.volume, Sections: d.sections}.Unfinished()
	tolerate.Log(ctx, "read the unfinished command of a guest", err) // the tags of its volumes still apply
	hosts := []string{intent.Host}
	if d.Run.Open || d.Run.End == registration.EndStopped {
		hosts = append(hosts, d.Run.Host.Name)
	}
	var tags []string
	for _, host := range slices.Compact(hosts) {
		if host != "" && !slices.Contains(heard, host) {
			tags = append(tags, model.TagOverruled+host)
		}
	}
	if len(tags) == 0 {
		return nil
	}
	return r.engine.Editor.Retag(ctx, registryWork(d.uuid), d.volume, tags, nil)
}

// CatchUp precedes the continuation of a command after a reboot. It fails until this host's definition of a guest is one that
// no other host has overruled or replaced, because commands judge their progress by it. It ignores an unregistered guest.
func (r *Registry) CatchUp(ctx context.Context, uuid string) error {
	vg := r.notes.get(uuid).VG
	if vg == "" {
		return nil
	}
	if err := r.engine.Signals.AwaitReady(ctx); err != nil {
		return err
	}
	if !r.Scan(ctx, vg) {
		return undetermined("cannot read the guest records in %s; see 'virtlvm status'", vg)
	}
	if behind, err := r.isBehind(uuid); !behind {
		return err
	}
	tolerate.Log(ctx, "update a guest from its record", r.Refresh(ctx, uuid)) // the result is verified
	if behind, err := r.isBehind(uuid); !behind {
		return err
	}
	return undetermined("%s does not have the newest definition of guest %s yet; see 'virtlvm status'", r.engine.Host, r.memory(uuid).entry.Name)
}

func (r *Registry) isBehind(uuid string) (bool, error) {
	e := r.memory(uuid).entry
	if e.Volume.HasTag(model.TagOverruled + r.engine.Host) {
		return true, nil
	}
	if e.Guest == nil {
		return false, nil
	}
	c, local, err := r.localChanges(uuid, e.Name, false)
	if err != nil || local.domain == nil {
		return false, err
	}
	relation := e.Guest.Relate(c.Definition, c.relativeTo(e.Guest).Base)
	replaced := relation == registration.Outdated || relation == registration.Unrelated
	return replaced && !hasImagesOf(local.domain, e.Guest.Definition), nil
}

// dropOverruled makes this host's definition an outdated copy, if the record says so. An edit that leaves the disks alone stands.
func (r *Registry) dropOverruled(ctx context.Context, e registration.Entry) error {
	tag := model.TagOverruled + r.engine.Host
	if listed, _ := r.engine.Catalog.CachedRecord(e.UUID); !listed.HasTag(tag) {
		return nil
	}
	c, local, err := r.localChanges(e.UUID, e.Name, false)
	if err != nil {
		return err
	}
	edited := e.Guest.Relate(c.Definition, c.relativeTo(e.Guest).Base) == registration.Edited
	stands := edited && hasImagesOf(local.domain, e.Guest.Definition)
	if c.hasEdit(e.Guest) && !stands {
		if err := r.setDefinitionAside(e, c.Definition); err != nil {
			return err
		}
	}
	return r.retag(ctx, e, nil, []string{tag})
}

// setDefinitionAside lets the stored definition replace this host's, of which it keeps a copy.
func (r *Registry) setDefinitionAside(e registration.Entry, local registration.Definition) error {
	if err := r.keepCopy(e.Name, local); err != nil {
		return err
	}
	r.engine.Health.Event(api.EventGuest, e.Name, fmt.Sprintf(
		"another host has taken over %s without the last change to its definition here, which is kept in %s", e.Name, r.copyPath(e.Name, local)))
	return r.noteAgreement(e.UUID, hostChanges{}, func(n *note) {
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
