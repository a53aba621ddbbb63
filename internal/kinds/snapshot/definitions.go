package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/chain"
	"virtlvm/internal/domain"
	"virtlvm/internal/domain/derive"
	"virtlvm/internal/gueststate"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
)

// update is the request of api.RoutePeerLayers. It is secret.
type update struct {
	Guest string                 `json:"guest"`
	UUID  string                 `json:"uuid"`
	Disks map[string][]api.Image `json:"disks"` // chains by disk target, top first
	// Definition and State replace those of the guest, if Definition is set.
	Definition string            `json:"definition,omitempty"`
	State      gueststate.Bundle `json:"state,omitempty"`
	// OnlyWith, if not empty, limits that to a definition with one of these images.
	OnlyWith []string `json:"only_with,omitempty"`
}

// newUpdate describes the active layers of a tree, and optionally the rest of a snapshot.
func newUpdate(t *chain.Tree, restore *chain.Snapshot) update {
	u := update{Guest: t.Guest, UUID: t.UUID, Disks: t.Images()}
	if restore != nil {
		u.Definition, u.State = restore.Definition, restore.State
	}
	return u
}

func pendingUpdate(s *subject) update {
	if s.Pending.Op == chain.Revert {
		return newUpdate(s.Applied(), s.Find(s.Pending.Snapshot))
	}
	return layerUpdate(s.Applied())
}

// layerUpdate changes only the disks, except on a host that has missed a revert.
func layerUpdate(t *chain.Tree) update {
	if len(t.Discarded) == 0 {
		return newUpdate(t, nil)
	}
	u := newUpdate(t, t.Find(t.Current))
	u.OnlyWith = t.Discarded
	return u
}

// redefine points the definitions on all hosts at the active layers. The note names the hosts that were not updated.
func (k base) redefine(ctx context.Context, t *chain.Tree) (note string, err error) {
	return k.updateAll(ctx, layerUpdate(t))
}

func (k base) updateAll(ctx context.Context, u update) (note string, err error) {
	if err := k.applyUpdate(ctx, u, true); err != nil {
		return "", err
	}
	if k.Registered(u.UUID) { // the other hosts follow the record
		return "", k.Registry.Publish(ctx, u.UUID, u.Definition != "" && len(u.OnlyWith) == 0)
	}
	warn := func(host string, err error) {
		note += fmt.Sprintf("; warning: %s was not updated (%s): if guest %s is defined there, run 'virtlvm snapshot repair %[3]s' before you start it there", host, kit.OneLine(err.Error()), u.Guest)
	}
	hosts, err := k.Engine.LiveHosts(ctx)
	if err != nil {
		warn("an unknown host", err)
	}
	for _, host := range slices.DeleteFunc(hosts, func(h string) bool { return h == k.Host }) {
		if err := k.Peers.Call(ctx, host, api.RoutePeerLayers, u, &struct{}{}); api.KindOf(err) == api.KindNotFound {
			warn(host, errors.New("its virtlvm must be upgraded"))
		} else if err != nil {
			warn(host, err)
		}
	}
	return note, ctx.Err()
}

func (k base) answerUpdate(ctx context.Context, _ string, u update) (struct{}, error) {
	if slices.ContainsFunc(slices.Collect(maps.Values(u.Disks)), func(images []api.Image) bool { return len(images) == 0 }) {
		return struct{}{}, kit.BadRequest("a disk of guest %s has no image", u.Guest)
	}
	if err := k.applyUpdate(ctx, u, false); err != nil {
		return struct{}{}, kit.InUse("%v", err)
	}
	return struct{}{}, nil
}

// applyUpdate changes the definition on this host. With create, an update that has a definition also defines the guest.
func (k base) applyUpdate(ctx context.Context, u update, create bool) error {
	all, err := k.Definitions()
	if err != nil {
		return kit.Undetermined("cannot read the guest definitions on %s: %v", k.Host, err)
	}
	i := slices.IndexFunc(all, func(d *domain.Domain) bool { return d.UUID == u.UUID })
	switch {
	case i < 0 && (!create || u.Definition == "" || len(u.OnlyWith) > 0):
		return nil
	case i < 0:
		return k.install(ctx, u, u.Guest)
	case u.Definition == "", len(u.OnlyWith) > 0 && !hasImage(all[i], u.OnlyWith...):
		return k.repoint(ctx, u, all[i])
	}
	for _, images := range u.Disks {
		if hasImage(all[i], images[0].Path) { // the guest may have run since
			return nil
		}
	}
	return k.install(ctx, u, all[i].Name)
}

// install replaces the state and then the definition, so that the guest cannot start with only one of them.
func (k base) install(ctx context.Context, u update, name string) error {
	doc, err := derive.WithChains([]byte(u.Definition), name, u.Disks)
	if err != nil {
		return err
	}
	dom, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	if _, running, _ := k.FindGuest(name); running || dom.UUID != u.UUID {
		return kit.InUse("guest %s is running on %s, or has another UUID", name, k.Host)
	}
	previous, err := k.captureState(dom)
	if err != nil {
		return err
	}
	if err = k.restoreState(dom, u.State); err == nil {
		err = k.Virt.Define(ctx, string(doc))
	}
	if err != nil && !kit.OutcomeUnknown(ctx, err) {
		if undone := k.restoreState(dom, previous); undone != nil {
			k.Log.Error("cannot restore the previous NVRAM and TPM state", "guest", name, "err", undone)
		}
	}
	return err
}

// repoint changes the disks that are layers of the guest, or were. It keeps a disk that was replaced with another.
func (k base) repoint(ctx context.Context, u update, dom *domain.Domain) error {
	changed := map[string][]api.Image{}
	for _, d := range writable(dom) {
		images := u.Disks[d.Target]
		declared := append([]domain.Source{d.Source}, d.Backing...)
		if len(images) == 0 || slices.EqualFunc(declared, images, func(s domain.Source, i api.Image) bool { return s.Path == i.Path }) {
			continue
		}
		ours, err := k.isLayer(ctx, dom, d, images)
		if err != nil {
			return err
		}
		if ours {
			changed[d.Target] = images
		}
	}
	if len(changed) == 0 {
		return nil
	}
	doc, err := k.definitionOf(dom)
	if err == nil {
		doc, err = derive.WithChains(doc, dom.Name, changed)
	}
	if err != nil {
		return err
	}
	return k.Virt.Define(ctx, string(doc))
}

func (k base) isLayer(ctx context.Context, dom *domain.Domain, d domain.Disk, current []api.Image) (bool, error) {
	if slices.ContainsFunc(current, func(i api.Image) bool { return i.Path == d.Source.Path }) {
		return true, nil
	}
	v, _, err := k.VolumeOf(ctx, dom, d)
	if kit.IsNotFound(err) {
		return true, nil
	}
	return retired(v) || v.HasTag(model.TagLayer+dom.UUID), err
}

func (k base) definitionOf(dom *domain.Domain) ([]byte, error) {
	doc, err := os.ReadFile(filepath.Join(k.Dirs.Definitions, dom.Name+".xml"))
	if err != nil {
		return nil, kit.Undetermined("cannot read the definition of guest %s on %s: %v", dom.Name, k.Host, err)
	}
	return doc, nil
}
