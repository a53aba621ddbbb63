package managedlv

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
)

// Lister finds volumes by their names and tags.
type Lister interface {
	Finder
	Inventory(ctx context.Context, vg string) ([]model.Volume, error)
}

// Editions returns the volumes that have or had a name, which is "vg/lv" or "/dev/vg/lv".
func Editions(ctx context.Context, e Lister, name string) (model.Editions, error) {
	vg, lv, err := SplitName(name)
	if err != nil {
		return nil, err
	}
	all, err := e.Inventory(ctx, vg)
	return model.EditionsOf(all, vg+"/"+lv), err
}

// ForNewGuest is Lookup for the image of a new guest or overlay. The name of a replaced template stands for its newest image.
func ForNewGuest(ctx context.Context, e Lister, name string) (model.Volume, error) {
	editions, err := Editions(ctx, e, name)
	if err != nil {
		return model.Volume{}, err
	}
	if len(editions) == 0 {
		return e.Lookup(ctx, name)
	}

	newest, rival := editions.Newest()
	replacement := api.Advise("virtlvm volume import FILE %s --template --replace", editions[0].TemplateName())
	if newest.LV == "" {
		return model.Volume{}, api.Errorf(api.KindNotFound,
			"the template %s has only replaced images, because its newest one was deleted or moved; import one with %s", name, replacement)
	}
	if rival.LV != "" {
		return model.Volume{}, refuse.InUse("the name %s belongs to both %s and %s, which are different templates; specify %[2]s, or run %[4]s",
			name, newest.Name(), rival.Name(), replacement)
	}
	return e.Lookup(ctx, newest.Name()) // which refuses a VG that is not managed
}

// CheckNoAlias refuses, for a new volume, the name of a template whose first image has been deleted.
func CheckNoAlias(ctx context.Context, e Lister, name string) error {
	editions, err := Editions(ctx, e, name)
	if err != nil {
		return err
	}
	for _, v := range slices.Backward(editions) {
		if v.Name() != v.TemplateName() {
			return refuse.InUse("%s is the name of a template, which has the image %s; specify another volume", name, v.Name())
		}
	}
	return nil
}
