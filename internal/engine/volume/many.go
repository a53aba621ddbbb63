package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// byVG groups volumes by VG, in the order of their first appearance.
func byVG(vols []model.Volume) (groups [][]model.Volume) {
	for _, v := range vols {
		i := slices.IndexFunc(groups, func(g []model.Volume) bool { return g[0].VG == v.VG })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], v)
	}
	return groups
}

// Needed is Expendable for volumes that are to be removed together with a guest. For each one that must stay, it
// returns the reason, as the end of the sentence "VOLUME ...". The number of programs does not depend on that of the
// volumes. overlays names the images above each volume that only the guest's XML may declare.
func (ins *Inspector) Needed(ctx context.Context, guest string, vols []model.Volume, overlays map[string][]string) (map[string]string, error) {
	needed := map[string]string{}
	if len(vols) == 0 {
		return needed, nil
	}
	all, err := ins.Catalog.ManagedVolumes(ctx)
	if err != nil {
		return nil, err
	}
	s, names := ins.scanner(false), model.Names(vols)
	// The record of a registered guest proves that its volumes are still its own, whichever host is down.
	registered := slices.ContainsFunc(all, func(v model.Volume) bool {
		return v.HasTag(model.TagRecord+guest) && v.HasTag(model.TagRegistered)
	})
	others := slices.DeleteFunc(all, func(v model.Volume) bool { return v.HasTag(model.TagRecord+guest) || slices.Contains(names, v.Name()) })
	uses, incomplete := ins.usesOf(ctx, s, false, vols...)
	for i, records := range ins.records(ctx, s, others, incomplete, vols...) {
		v := storage.Volume{Volume: vols[i], Incomplete: incomplete, Records: func() storage.Records { return records }}
		v.Tags = slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return tag == model.TagLayer+guest })
		v.Uses = slices.DeleteFunc(slices.Clone(uses), func(u api.VolumeUse) bool { return u.Volume != v.Name() || u.UUID == guest })
		v.Overlays = s.Overlays(ctx, others, v.Volume)
		why, err := ins.protected(ctx, v.Volume)
		if err == nil && why == "" {
			why, err = v.Obstacle(storage.Delete)
		}
		if err == nil && why == "" && !registered {
			why, err = ins.lastUsedOnDownHost(ctx, v.Volume)
		}
		if err != nil {
			return nil, err
		}
		if why != "" {
			needed[v.Name()], _, _ = strings.Cut(why, "; ") // without a remedy
		}
	}
	for before := -1; before != len(needed); { // whatever stays keeps its backing images
		before = len(needed)
		kept := slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return needed[v.Name()] == "" })
		for _, v := range vols {
			declared := slices.DeleteFunc(slices.Clone(overlays[v.Name()]), func(name string) bool { return slices.Contains(names, name) && needed[name] == "" })
			if above := append(declared, s.Overlays(ctx, kept, v)...); len(above) > 0 && needed[v.Name()] == "" {
				needed[v.Name()] = "is a backing image of " + above[0]
			}
		}
	}
	return needed, nil
}

// RemoveAll removes volumes that the command holds exclusively and that have a tag, with one lvremove per VG. The caller
// has verified that nothing depends on them. After an error, some of them may be gone.
func (ed *Editor) RemoveAll(ctx context.Context, w activation.Work, vols []model.Volume, tag string) error {
	for _, group := range byVG(vols) {
		if err := ed.removeGroup(view.Ensure(w.Context(ctx)), w, group, tag); err != nil {
			return err
		}
	}
	return nil
}

func (ed *Editor) removeGroup(ctx context.Context, w activation.Work, vols []model.Volume, tag string) error {
	_, unlock, err := ed.lockForChange(ctx, vols[0])
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	for _, v := range vols {
		now, err := ed.reread(ctx, v)
		if err != nil {
			return err
		}
		if !now.HasTag(tag) {
			return api.Errorf(api.KindInUse, "%s changed during the operation and was not removed", v.Name())
		}
	}
	if err := ed.SoleUser(ctx, w, vols...); err != nil {
		return err
	}
	e, err := ed.Executor.Begin(ctx, "remove", lvm.RemoveCmd(model.Names(vols)...), vols, journal.HoldChange{}, executor.Journalled)
	if err != nil {
		return err
	}
	var left []string
	for _, v := range vols {
		now, found, unread := ed.Catalog.FindLocked(ctx, v.VG, v.LV)
		if err = cmp.Or(err, unread); unread != nil || found && now.ID == v.ID {
			left = append(left, v.Name())
			continue
		}
		ed.Log.Info("removed a volume", "volume", v.Name(), "uuid", v.ID.LV, "command", w.Key)
	}
	ed.Executor.Finish(ctx, e, len(left) == 0, fmt.Sprintf("%d of %d volumes remain", len(left), len(vols)))
	ed.Holds.ApplyWhere(ctx, hold.Release, func(h model.Hold) bool {
		return h.Owner == w.Owner() && !slices.Contains(left, h.Name) && slices.ContainsFunc(vols, func(v model.Volume) bool { return v.ID == h.Volume })
	})
	if len(left) == 0 {
		return nil
	}
	err = cmp.Or(e.Err, err, errors.New("LVM reported success, but the volumes still exist"))
	return api.Errorf(executor.KindOf(err), "cannot remove %s: %v", strings.Join(left, ", "), err)
}
