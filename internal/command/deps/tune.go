package deps

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/definition"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/rpc"
)

// Tuning returns all settings for the disks of a guest that are on managed volumes. host is this one.
func (d Deps) Tuning(ctx context.Context, dom *domain.Domain, host platform.Host) (derive.Tuning, error) {
	t := derive.Tuning{Caches: map[string]int64{}, Thread: host.ThreadSafeNBD()}
	for _, disk := range dom.Disks {
		if !disk.Drive() || disk.Device == "cdrom" {
			continue
		}
		_, ours, err := d.VolumeOf(ctx, dom, disk)
		if ours {
			var layers []storage.Layer
			layers, err = d.Engine.Chain(ctx, disk)
			t.Caches[disk.Target] = definition.MetadataCache(layers...)
			if definition.Version2(layers...) {
				t.Version2 = append(t.Version2, disk.Target)
			}
		}
		if err != nil {
			return t, Refusal(err)
		}
	}
	return t, nil
}

// FitCache enlarges the metadata cache in the definitions that have a volume as a disk, after a command has enlarged its
// image or made it qcow2. Only the guest's speed depends on it, so a failure is a warning.
func (d Deps) FitCache(ctx context.Context, volume string) {
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil || !definition.MayNeedCache(v) {
		return
	}
	content := d.Engine.Describe(ctx, v, "")
	cache, done := definition.MetadataCache(content.Layers()...), map[string]bool{}
	for _, u := range content.Uses {
		if u.Part != api.PartDisk || u.UUID == "" || cache == 0 || done[u.UUID] {
			continue
		}
		done[u.UUID] = true
		t := derive.Tuning{Caches: map[string]int64{u.Target: cache}, CacheOnly: true}
		lacks := func(doc []byte, _ error) bool {
			_, added, err := derive.Tuned(doc, t)
			return err != nil || len(added) > 0
		}
		if live, err := d.Virt.Migratable(ctx, u.UUID, rpc.InGuest); err == nil && len(d.Engine.HoldsBy(u.UUID)) > 0 && lacks(live, nil) {
			api.Warn(ctx, api.WarnPending, "", "disk %s of guest %s reaches its full speed only with a larger metadata cache; run 'virtlvm guest reboot %[2]s' when convenient", u.Target, u.Guest)
		}
		if !lacks(d.Lookup().Document(u.Guest)) {
			continue
		}
		if err = d.Registry.Refresh(ctx, u.UUID); err == nil {
			err = d.Updater().Apply(ctx, definition.Change{Guest: u.Guest, UUID: u.UUID, Edit: &derive.Edit{Tuning: t}})
		}
		if err != nil {
			api.Warn(ctx, api.WarnOther, "", "cannot enlarge the metadata cache of disk %s: %v; run 'virtlvm guest set %s --tune-disks'", u.Target, err, u.Guest)
		}
	}
}

// Untuned describes the disks on this host that would gain from Tuning. Of a guest that is not registered, only the metadata
// cache counts. Other checks report what cannot be read.
func (d Deps) Untuned(ctx context.Context) (all []string) {
	defined, _ := d.Definitions()
	var host platform.Host
	if slices.ContainsFunc(defined, func(dom *domain.Domain) bool { return d.Registered(dom.UUID) }) {
		host, _ = d.Virt.Platform(ctx)
	}
	for _, dom := range defined {
		t, _ := d.Tuning(ctx, dom, host)
		t.CacheOnly = !d.Registered(dom.UUID)
		doc, _ := d.Lookup().Document(dom.Name)
		_, added, _ := derive.Tuned(doc, t)
		for _, target := range slices.Sorted(maps.Keys(added)) {
			all = append(all, fmt.Sprintf("guest %s: disk %s lacks: %s", message.Quote(dom.Name), target, strings.Join(added[target], ", ")))
		}
	}
	return all
}
