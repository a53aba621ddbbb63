package deletion

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
)

// stock has all managed volumes. The previews of a batch share it, so it must not be modified.
type stock struct {
	all    []model.Volume
	byName map[string]model.Volume
	disks  model.Disks
}

func (k deleter) takeStock(ctx context.Context) (stock, error) {
	type key struct{ host string }
	return view.ReadInBatch(ctx, key{k.Host}, func() (stock, error) {
		all, err := k.Engine.ManagedVolumes(ctx)
		if err != nil {
			return stock{}, err
		}
		s := stock{all: all, byName: make(map[string]model.Volume, len(all)), disks: model.DisksOf(all)}
		for _, v := range all {
			s.byName[v.Name()] = v
		}
		return s, nil
	})
}

// relatedTo returns the volumes whose tags name a guest, and the layers that inherit it as their owner.
func (s stock) relatedTo(uuid string) (related []model.Volume) {
	namesGuest := func(tag string) bool { return strings.Contains(tag, uuid) }
	for _, v := range s.all {
		if slices.ContainsFunc(v.Tags, namesGuest) || (v.InheritsDisk() && s.disks.Of(v).Owner == uuid) {
			related = append(related, v)
		}
	}
	return related
}
