package volume

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/domain/derive"
	"virtlvm/internal/kinds/kit"
	"virtlvm/internal/model"
)

// chainUpdate is the request of api.RoutePeerLayers.
type chainUpdate struct {
	Guest string                 `json:"guest"`
	UUID  string                 `json:"uuid"`
	Disks map[string][]api.Image `json:"disks"`
}

// redefine removes the backing chain from each definition that declares one below the volume. It leaves the other
// definitions of the same guest alone, because the volume need not be that guest's current disk.
func (k volumeFlatten) redefine(ctx context.Context, v model.Volume) (notes string, err error) {
	content := k.Engine.Describe(ctx, v, "")
	var registered []string
	for _, u := range content.Uses {
		follows := k.Registered(u.UUID)
		if u.Part != api.PartDisk || u.Running || follows && u.Host != k.Host {
			continue
		}
		if follows {
			registered = append(registered, u.UUID)
		}
		update := chainUpdate{u.Guest, u.UUID, map[string][]api.Image{u.Target: {u.Image}}}
		switch {
		case len(u.Backing) == 0:
		case u.Host == k.Host:
			if err := k.redefineHere(ctx, update); err != nil {
				return "", err
			}
		default:
			if err := k.Peers.Call(ctx, u.Host, api.RoutePeerLayers, update, &struct{}{}); err != nil {
				notes += fmt.Sprintf("; warning: the definition of guest %s on %s still declares the chain (%s)", u.Guest, u.Host, kit.OneLine(err.Error()))
			}
		}
	}
	for _, uuid := range slices.Compact(registered) {
		if err := k.Registry.Publish(ctx, uuid, false); err != nil {
			return "", err
		}
	}
	if content.Incomplete != nil {
		notes += fmt.Sprintf("; warning: a definition may still declare the chain: %v", content.Incomplete)
	}
	return notes, nil
}

func (k volumeFlatten) redefineHere(ctx context.Context, u chainUpdate) error {
	doc, err := os.ReadFile(filepath.Join(k.Dirs.Definitions, u.Guest+".xml"))
	if err == nil {
		doc, err = derive.WithChains(doc, u.Guest, u.Disks)
	}
	if err != nil {
		return err
	}
	return k.Virt.Define(ctx, string(doc))
}
