package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/rpc"
)

// FitCache enlarges the metadata cache in the definitions that have a volume as a disk, after a command has enlarged its
// image or made it qcow2. Only the guest's speed depends on it, so a failure is a warning.
func (d Deps) FitCache(ctx context.Context, key, volume string) {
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
			api.Warn(ctx, api.WarnPending, "",
				"disk %s of guest %s reaches its full speed only with a larger metadata cache; run %s when convenient",
				u.Target, u.Guest, api.Advise("virtlvm guest reboot %s", u.Guest))
		}
		if !lacks(d.Lookup().Document(u.Guest)) {
			continue
		}
		guest := definition.Guest{Name: u.Guest, UUID: u.UUID}
		err := d.Editor().Edit(ctx, key, guest, definition.Caches(t.Caches))
		d.Editor().Unlock(ctx, key, guest) // whatever the outcome, the command does not try again
		if err != nil {
			api.Warn(ctx, api.WarnOther, "", "cannot enlarge the metadata cache of disk %s: %v; run %s",
				u.Target, err, api.Advise("virtlvm guest set %s --tune-disks", u.Guest))
		}
	}
}
