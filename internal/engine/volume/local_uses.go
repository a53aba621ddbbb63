package volume

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// localGuest is a definition of this host, or the live configuration of a guest that runs here.
type localGuest struct {
	config    *domain.Domain
	saved     *domain.Domain // from its managed-save image, or nil
	isRunning bool
}

// localUses lists, for each volume, the uses by the guests that are defined on this host, then by those that run here.
func (ins *Inspector) localUses(ctx context.Context, s *storage.Scanner, vols []model.Volume) ([]api.VolumeUse, error) {
	guests, err := ins.localGuests(ctx)
	if err != nil {
		return nil, err
	}
	index := storage.IndexOf(ctx, s, "guests", guests, len(vols), func(r *storage.Reach, g localGuest) {
		s.AddGuest(ctx, r, g.config)
		s.AddGuest(ctx, r, g.saved)
	})

	var uses []api.VolumeUse
	for _, v := range vols {
		for _, g := range index.Reaching(v) {
			base := api.VolumeUse{Host: ins.Host, Running: g.isRunning}
			own := s.Uses(ctx, g.config, v, base)
			if g.saved != nil && !slices.ContainsFunc(own, func(u api.VolumeUse) bool { return u.Problem == "" }) {
				own = append(own, s.Uses(ctx, g.saved, v, base)...)
			}
			uses = append(uses, attributed(own, v)...)
		}
	}
	return uses, nil
}

// localGuests reads the guests of this host, once for all previews of a batch.
func (ins *Inspector) localGuests(ctx context.Context) ([]localGuest, error) {
	type key struct{ host string }
	return view.ReadInBatch(ctx, key{ins.Host}, ins.readLocalGuests)
}

func (ins *Inspector) readLocalGuests() ([]localGuest, error) {
	defined, err := ins.Definitions()
	observed, observeErr := ins.Guests.Observe()
	if err = cmp.Or(err, observeErr); err != nil {
		return nil, api.Errorf(api.KindUnknown, "cannot read the guest definitions on %s: %v", ins.Host, err)
	}
	var all []localGuest
	for _, d := range defined {
		all = append(all, localGuest{config: d, saved: d.SavedConfig()})
	}
	for _, uuid := range slices.Sorted(maps.Keys(observed.ByUUID)) {
		g := observed.ByUUID[uuid]
		// The locks of a guest protect its volumes even if its status file is unreadable.
		if d, err := domain.ParseStatusCached(g.XML); err == nil && g.Alive != running.Gone {
			all = append(all, localGuest{config: d, isRunning: true})
		}
	}
	return all, nil
}
