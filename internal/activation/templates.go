package activation

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// ShowVolume returns one volume with its storage model.
func (m *Manager) ShowVolume(ctx context.Context, name string) (api.Volume, error) {
	v, err := m.volumeNamed(ctx, name)
	if err != nil {
		return api.Volume{}, err
	}
	all, err := m.volumesOf(ctx, v.VG)
	if err != nil {
		return api.Volume{}, err
	}
	i := slices.IndexFunc(link(all), func(view api.Volume) bool { return view.UUID == v.ID.LV })
	if i < 0 {
		return api.Volume{}, api.NewError(api.KindNotFound, fmt.Sprintf("%s no longer exists", v.Name()))
	}
	view, content := all[i], m.describe(ctx, v, "", true)
	view.Children, view.VirtualSize, view.Encrypted = content.Overlays, content.VirtualSize(), content.Image.Encrypted()
	if content.Image.Format != storage.Raw {
		view.Format = content.Image.Format
	}
	if len(content.Backing) > 0 {
		view.Backing = cmp.Or(content.Backing[0].Volume, content.Backing[0].Path)
	}
	for _, u := range content.Uses {
		view.UsedBy = append(view.UsedBy, storage.Describe(u))
	}
	if err := cmp.Or(content.Incomplete, content.FormatErr, content.HeaderErr); err != nil && view.Note == "" {
		view.Note = oneLine(err.Error())
	}
	return view, nil
}

// link names the volumes above and below each other, which tags know by their uuids.
func link(all []api.Volume) []api.Volume {
	byUUID := map[string]*api.Volume{}
	for i := range all {
		byUUID[all[i].UUID] = &all[i]
	}
	for i := range all {
		if below := byUUID[all[i].Backing]; below != nil {
			all[i].Backing = below.Name
			below.Children = append(below.Children, all[i].Name)
		}
	}
	return all
}

func backingOf(v model.Volume) string {
	uuid, _ := v.HasTagOf(model.TagBacking)
	return uuid
}

// Children are the volumes with images above a volume, in all VGs in scope, as their tags
// say. Not knowing is an error.
func (m *Manager) Children(ctx context.Context, v model.Volume) ([]model.Volume, error) {
	all, err := m.scopedVolumes(ctx)
	return slices.DeleteFunc(all, func(child model.Volume) bool { return backingOf(child) != v.ID.LV }), err
}

// scopedVolumes lists the volumes of all VGs in scope.
func (m *Manager) scopedVolumes(ctx context.Context) ([]model.Volume, error) {
	vgs, err := m.scopedVGs(ctx, "")
	if err != nil {
		return nil, err
	}
	var all []model.Volume
	for _, vg := range vgs {
		inv, err := m.inventory(ctx, vg)
		if err != nil {
			return nil, err
		}
		if inv == nil {
			continue
		}
		for _, name := range sortedKeys(inv.byName) {
			all = append(all, inv.byName[name])
		}
	}
	return all, nil
}

// NoChildInUse is nil if no image above a volume is in use on any host, or says which is and
// where. Of images that virtlvm has not made nothing is known here; the lease of the volume
// itself tells of those, since each host that uses one shares it.
func (m *Manager) NoChildInUse(ctx context.Context, v model.Volume) error {
	children, err := m.Children(ctx, v)
	if err != nil {
		return api.NewError(api.KindOf(err), fmt.Sprintf("cannot tell which volumes have %s below them: %v", v.Name(), err))
	}
	for _, child := range children {
		holders, err := m.holdersOf(ctx, child.VG, []model.Volume{child})
		if err != nil {
			return err
		}
		var texts []string
		for _, h := range holders[child.LockLV] {
			if h.Self && m.onlyRetained(child.ID) {
				continue
			}
			texts = append(texts, h.Text(m.Now()))
		}
		if len(texts) > 0 {
			return api.NewError(api.KindInUse, fmt.Sprintf("%s is the template below %s, which is held %s; stop its guest first", v.Name(), child.Name(), strings.Join(texts, " and ")))
		}
	}
	return nil
}

// onlyRetained: this host has the volume for nobody.
func (m *Manager) onlyRetained(id model.VolumeID) bool {
	holds := m.HoldsOf(id)
	for _, h := range holds {
		if h.Owner != model.OwnerRetained {
			return false
		}
	}
	return len(holds) > 0
}
