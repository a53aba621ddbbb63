package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// catalog lists volumes: those of the cluster, or those of one disk.
type catalog []api.Volume

// catalog lists the volumes of the cluster. Only a refresh has their images read, which identifies those that virtlvm has not created.
func (c *cluster) catalog(ctx context.Context) (catalog, error) {
	filter := api.VolumeFilter{Brief: !c.survey.isShared()}
	return list(ctx, c, &c.survey.volumes, func(h host, ctx context.Context) ([]api.Volume, error) { return h.SelectVolumes(ctx, filter) })
}

// lvName returns the second part of "VG/LV", or else the argument.
func lvName(name string) string {
	if _, lv, found := strings.Cut(name, "/"); found && name[0] != '/' {
		return lv
	}
	return name
}

func vgName(name string) string { return strings.Split(name, "/")[0] }

func hasTag(v api.Volume, prefix string) bool {
	return slices.ContainsFunc(v.Tags, func(tag string) bool { return strings.HasPrefix(tag, prefix) })
}

func isCurrent(v api.Volume) bool { return model.Volume{Tags: v.Tags}.Current() }

// isValid reports whether a volume has the present data of its disk, or that of a snapshot.
func isValid(v api.Volume) bool {
	return isCurrent(v) || hasTag(v, model.TagFrozen) && !hasTag(v, model.TagSuperseded)
}

func isLayer(v api.Volume) bool { return hasTag(v, model.TagLayer) }

func (all catalog) where(selected func(api.Volume) bool) catalog {
	return slices.DeleteFunc(slices.Clone(all), func(v api.Volume) bool { return !selected(v) })
}

func (all catalog) has(selected func(api.Volume) bool) bool {
	return slices.ContainsFunc(all, selected)
}

// disk returns all volumes of the disk with an ID.
func (all catalog) disk(id string) catalog {
	return all.where(func(v api.Volume) bool { return id != "" && v.Disk.ID == id })
}

// ids returns those of the disks that have a selected volume, and still have valid data.
func (all catalog) ids(selected func(api.Volume) bool) (ids []string) {
	for _, v := range all.where(selected) {
		if all.disk(v.Disk.ID).has(isValid) {
			ids = append(ids, v.Disk.ID)
		}
	}
	return api.SortedSet(ids)
}

// newest returns the volume that describes a disk best, or the zero value.
func (all catalog) newest() api.Volume {
	return slices.Concat(all.where(isCurrent), all.where(isValid), all, catalog{{}})[0]
}

// current returns the one volume of a disk that a guest can write to.
func (all catalog) current() (api.Volume, error) {
	found := all.where(isCurrent)
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return api.Volume{}, fmt.Errorf(
			"%s and %s are copies of one disk; delete the outdated one, or run 'virtlvm volume assign --new-id' on it",
			found[0].Name, found[1].Name)
	case all.has(isValid):
		return api.Volume{}, fmt.Errorf("%s exists only in a snapshot; revert to that snapshot, or delete it", all.newest().Name)
	case len(all) > 0:
		return api.Volume{}, fmt.Errorf("%s is incomplete or outdated; import its successor, or delete it", all[0].Name)
	}
	return api.Volume{}, errGone
}

// named returns the disk that a configuration means by "VG/NAME", also after a move or restore.
func (all catalog) named(name string) (catalog, error) {
	if image := all.newestImage(name); image.Name != "" {
		return all.disk(image.Disk.ID), nil
	}
	for _, selected := range []func(api.Volume) bool{
		func(v api.Volume) bool {
			return isValid(v) && !v.Replaced && (v.Name == name || v.Disk.Assigned && v.Disk.Label == name)
		},
		func(v api.Volume) bool { return v.Name == name || v.Disk.Label == name },
		func(v api.Volume) bool { // a release before 0.4.0 has moved it
			return lvName(v.Name) == lvName(name) && hasTag(v, model.TagCopyOf) && !hasTag(v, model.TagDisk)
		},
	} {
		ids := all.ids(selected)
		if len(ids) == 1 {
			return all.disk(ids[0]), nil
		}
		if len(ids) > 1 {
			return nil, fmt.Errorf("%s can mean %s or %s, which are different disks; move one to another name, or change its label with "+
				"'virtlvm volume assign VOLUME --label NAME', adding its present --guest or --independent",
				name, all.disk(ids[0]).newest().Name, all.disk(ids[1]).newest().Name)
		}
	}
	return nil, errGone
}

// referenced is named for a volume that must exist.
func (all catalog) referenced(name string) (catalog, error) {
	volumes, err := all.named(name)
	if err != nil {
		missing := fmt.Errorf("volume %s does not exist; correct the name, or refer to the id of its virtlvm_volume", name)
		return nil, cmp.Or(unlessGone(err), missing)
	}
	return volumes, nil
}

// freeName appends a number to the name of a new volume if any VG has one of that name, so that both can move.
func (all catalog) freeName(name string) string {
	free := name
	for n := 2; all.has(func(v api.Volume) bool { return lvName(v.Name) == lvName(free) }); n++ {
		free = fmt.Sprint(name, "-", n)
	}
	return free
}

// describe returns the current volume of a disk with what listings omit.
func (c *cluster) describe(ctx context.Context, volumes catalog) (api.Volume, error) {
	v, err := volumes.current()
	if err != nil {
		return v, err
	}
	return askAbout(ctx, c, v.Name, host.Volume)
}

// deleteVolumes deletes overlays before their backing images, and the current volume as late as possible.
func (c *cluster) deleteVolumes(ctx context.Context, rest catalog) error {
	for len(rest) > 0 {
		tops := rest.where(func(v api.Volume) bool {
			return !rest.has(func(above api.Volume) bool { return above.Backing == v.Name })
		})
		outdated := tops.where(func(v api.Volume) bool { return !isCurrent(v) })
		next := slices.Concat(outdated, tops, rest)[0]
		if err := c.run(ctx, api.KindVolumeDelete, next.Name, api.DeleteArgs{Volume: next.Name}); err != nil {
			return err
		}
		rest = rest.where(func(v api.Volume) bool { return v.Name != next.Name })
	}
	return nil
}

// clearDestination deletes what an earlier move has left of a disk in the VG to which it returns, because that has the same names.
func (c *cluster) clearDestination(ctx context.Context, volumes catalog, vg string) error {
	return c.deleteVolumes(ctx, volumes.where(func(old api.Volume) bool {
		moved := hasTag(old, model.TagSuperseded) && !isLayer(old)
		blocks := volumes.has(func(v api.Volume) bool { return vgName(v.Name) != vg && lvName(v.Name) == lvName(old.Name) })
		return vgName(old.Name) == vg && moved && (blocks || old.Backing != "")
	}))
}
