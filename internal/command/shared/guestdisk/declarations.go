package guestdisk

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// Declarations updates the definitions that have a volume as a disk, after a command has changed its image.
type Declarations struct {
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		Describe(ctx context.Context, v model.Volume, format string) storage.Volume
		HoldsBy(owner string) []model.Hold
	}
	Virt interface {
		Migratable(ctx context.Context, uuid string, where rpc.Where) ([]byte, error)
	}
	Registry interface{ Registered(guest string) bool }
	Local    func() lookup.Host
	Editor   func() definition.Editor
}

// Redeclare sets the backing chain in each definition that has a volume as a disk, for the command with a key or for
// definition.NoCommand. stale is set if a guest could start with its former chain on a host that was not updated.
func (d Declarations) Redeclare(ctx context.Context, key string, v model.Volume, backing []api.Image) (stale bool, _ error) {
	var done []string
	for _, u := range d.Engine.Describe(ctx, v, "").Uses {
		if u.Part != api.PartDisk || u.UUID == "" || slices.Contains(done, u.UUID+u.Target) {
			continue
		}
		done = append(done, u.UUID+u.Target)
		change := definition.Backing(u.Target, append([]api.Image{u.Image}, backing...))
		watching := api.WithWarnings(ctx, func(w api.Warning) {
			stale = stale || !d.Registry.Registered(u.UUID)
			api.Warn(ctx, w.Code, w.Host, "%s", w.Message)
		})
		if err := d.Editor().Edit(watching, key, definition.Guest{Name: u.Guest, UUID: u.UUID}, change); err != nil {
			return false, err
		}
	}
	return stale, nil
}

// FitCache enlarges the metadata cache in the definitions that have a volume as a disk, after a command has enlarged its
// image or made it qcow2. Only the guest's speed depends on it, so a failure is a warning.
func (d Declarations) FitCache(ctx context.Context, key, volume string) {
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil || !definition.MayNeedCache(v) {
		return
	}
	content := d.Engine.Describe(ctx, v, "")
	cache := definition.MetadataCache(content.Layers()...)
	if cache == 0 {
		return
	}
	done := map[string]bool{}
	for _, u := range content.Uses {
		if u.Part != api.PartDisk || u.UUID == "" || done[u.UUID] {
			continue
		}
		done[u.UUID] = true
		d.fitCacheOf(ctx, key, definition.Guest{Name: u.Guest, UUID: u.UUID}, u.Target, cache)
	}
}

func (d Declarations) fitCacheOf(ctx context.Context, key string, guest definition.Guest, target string, cache int64) {
	tuning := domainedit.Tuning{Caches: map[string]int64{target: cache}, CacheOnly: true}
	lacksCache := func(doc []byte) bool {
		_, added, err := domainedit.Tuned(doc, tuning)
		return err != nil || len(added) > 0
	}

	live, err := d.Virt.Migratable(ctx, guest.UUID, rpc.InGuest)
	runsHere := err == nil && len(d.Engine.HoldsBy(guest.UUID)) > 0
	if runsHere && lacksCache(live) {
		api.Warn(ctx, api.WarnPending, "",
			"disk %s of guest %s reaches its full speed only with a larger metadata cache; run %s when convenient",
			target, guest.Name, api.Advise("virtlvm guest reboot %s", guest.Name))
	}

	stored, _ := d.Local().Document(guest.Name) //nolint:errcheck // it then seems to lack the cache, and the edit reports why
	if !lacksCache(stored) {
		return
	}
	err = d.Editor().Edit(ctx, key, guest, definition.Caches(tuning.Caches))
	d.Editor().Unlock(ctx, key, guest) // whatever the outcome, the command does not try again
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "cannot enlarge the metadata cache of disk %s: %v; run %s",
			target, err, api.Advise("virtlvm guest set %s --tune-disks", guest.Name))
	}
}
