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

// overruleSilent tags a record so that the definitions of silent hosts do not count as edits. It precedes a run that follows
// one whose host has not stored its end, or a command whose host has not finished it. The disks in the definition there may
// have changed, and would lack everything that the new run writes. heard lists the hosts whose edits are merged.
func (r *Registry) overruleSilent(ctx context.Context, draft *recordDraft, heard []string) error {
	rec := record.Record{Volume: draft.volume, Sections: draft.sections}
	intent, err := rec.Unfinished()
	tolerate.Log(ctx, "read the unfinished command of a guest", err) // the tags of its volumes still apply

	hosts := []string{intent.Host}
	if draft.Run.Open || draft.Run.End == registration.EndStopped { // a command on any host can store that reason
		hosts = append(hosts, draft.Run.Host.Name)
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
	return r.engine.Editor.Retag(ctx, registryWork(draft.uuid), draft.volume, tags, nil)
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
		return undetermined("cannot read the guest records in %s; see %s", vg, api.Advise("virtlvm status"))
	}

	behind, err := r.isBehind(uuid)
	if err != nil {
		return err
	}
	if !behind {
		return nil
	}

	tolerate.Log(ctx, "update a guest from its record", r.Refresh(ctx, uuid)) // the result is verified
	behind, err = r.isBehind(uuid)
	if err != nil {
		return err
	}
	if behind {
		name := r.memory(uuid).entry.Name
		return undetermined("%s does not have the newest definition of guest %s yet; see %s",
			r.engine.Host, name, api.Advise("virtlvm status"))
	}
	return nil
}

// isBehind reports whether this host is overruled, or has a definition that one with other disks has replaced.
func (r *Registry) isBehind(uuid string) (bool, error) {
	entry := r.memory(uuid).entry
	if entry.Volume.HasTag(model.TagOverruled + r.engine.Host) {
		return true, nil
	}
	if entry.Guest == nil {
		return false, nil
	}

	changes, local, err := r.localChanges(uuid, entry.Name, false)
	if err != nil {
		return false, err
	}
	if local.domain == nil {
		return false, nil
	}
	relation := changes.relationTo(entry.Guest)
	replaced := relation == registration.Outdated || relation == registration.Unrelated
	return replaced && !hasImagesOf(local.domain, entry.Guest.Definition), nil
}

// dropOverruled makes this host's definition an outdated copy, if the record says so, and then removes that tag. An edit
// that leaves the disks alone stands.
func (r *Registry) dropOverruled(ctx context.Context, entry registration.Entry) error {
	tag := model.TagOverruled + r.engine.Host
	if listed, _ := r.engine.Catalog.CachedRecord(entry.UUID); !listed.HasTag(tag) {
		return nil
	}
	changes, local, err := r.localChanges(entry.UUID, entry.Name, false)
	if err != nil {
		return err
	}

	edited := changes.relationTo(entry.Guest) == registration.Edited
	stands := edited && hasImagesOf(local.domain, entry.Guest.Definition)
	if changes.hasEdit(entry.Guest) && !stands {
		if err := r.setDefinitionAside(entry, changes.Definition); err != nil {
			return err
		}
	}
	return r.retag(ctx, entry, nil, []string{tag})
}

// setDefinitionAside lets the stored definition replace this host's, of which it keeps a copy.
func (r *Registry) setDefinitionAside(entry registration.Entry, local registration.Definition) error {
	if err := r.keepCopy(entry.Name, local); err != nil {
		return err
	}
	text := fmt.Sprintf("another host has taken over %s without the last change to its definition here, which is kept in %s",
		entry.Name, r.copyPath(entry.Name, local))
	r.engine.Health.Event(api.EventGuest, entry.Name, text)

	return r.changeNote(entry.UUID, func(n *note) {
		n.Definition = registration.Superseded(local.Digest)
		n.Installing = ""
		n.EditDigests = nil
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
