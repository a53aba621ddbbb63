package inventory

import (
	"context"
	"errors"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/san/lvm"
)

// Inventory returns the volumes of a managed VG, sorted by name.
func (ct *Catalog) Inventory(ctx context.Context, vg string) ([]model.Volume, error) {
	inv, err := ct.List(ctx, vg)
	if err != nil || inv == nil {
		return nil, err
	}
	return inv.volumes(), nil
}

// ManagedVolumes returns the volumes of all managed VGs, sorted by name.
func (ct *Catalog) ManagedVolumes(ctx context.Context) ([]model.Volume, error) {
	return ct.ManagedWhere(ctx, func(model.Volume) bool { return true })
}

// ManagedWhere is ManagedVolumes for the volumes that match, which are all that it copies.
func (ct *Catalog) ManagedWhere(ctx context.Context, matches func(model.Volume) bool) ([]model.Volume, error) {
	listings, err := ct.All(ctx)
	if err != nil {
		return nil, err
	}
	var found []model.Volume
	for _, inv := range listings {
		for _, v := range inv.sorted {
			if matches(v) && !isDisplaced(v, slices.Values(listings)) {
				found = append(found, v)
			}
		}
	}
	return found, nil
}

// Lookup finds a managed volume by "vg/lv".
func (ct *Catalog) Lookup(ctx context.Context, name string) (model.Volume, error) {
	if err := ct.Signals.AwaitReady(ctx); err != nil {
		return model.Volume{}, err
	}
	return ct.ResolveName(ctx, name)
}

// ResolveName is Lookup without waiting for the first pass.
func (ct *Catalog) ResolveName(ctx context.Context, name string) (model.Volume, error) {
	vg, lv, err := lvm.SplitName(strings.TrimPrefix(name, "/dev/"))
	if err != nil {
		return model.Volume{}, err
	}
	inv, err := ct.List(ctx, vg)
	if err != nil {
		return model.Volume{}, err
	}
	if inv == nil {
		return model.Volume{}, MissingVG(vg)
	}
	ours, err := ct.Scope.Manages(vg, inv.lockType)
	if err != nil {
		return model.Volume{}, err
	}
	v, found := inv.ByName[lv]
	if !ours && (found || inv.lockType == "none") {
		return model.Volume{}, api.Errorf(api.KindOutOfScope,
			"volume group %s is not managed by virtlvm (lock type %s); see [scope] in virtlvm.toml", vg, inv.lockType)
	}
	if !found {
		return model.Volume{}, api.Errorf(api.KindNotFound, "volume %s does not exist in volume group %s", lv, vg)
	}
	return v, nil
}

// FindByID finds a volume by name and verifies its UUIDs.
func (ct *Catalog) FindByID(ctx context.Context, name, vgUUID, lvUUID string) (model.Volume, error) {
	v, err := ct.ResolveName(ctx, name)
	if err == nil && v.ID != (model.VolumeID{VG: vgUUID, LV: lvUUID}) {
		err = api.Errorf(api.KindLocking, "%s is a different volume on %s (UUID %s, expected %s)", v.Name(), ct.Host, v.ID.LV, lvUUID)
	}
	return v, err
}

// FindLocked finds a volume in a listing that is fit for a decision. It fails if LVM could not lock the VG.
func (ct *Catalog) FindLocked(ctx context.Context, vg, lv string) (model.Volume, bool, error) {
	inv, err := ct.List(view.ForDecision(ctx), vg)
	if err != nil {
		return model.Volume{}, false, err
	}
	if inv == nil {
		return model.Volume{}, false, MissingVG(vg)
	}
	if inv.Holder != "" {
		return model.Volume{}, false, api.NewError(api.KindLocking, inv.Holder)
	}
	if inv.Unlocked {
		return model.Volume{}, false, api.Errorf(api.KindLocking,
			"volume group %s could only be read without its lock; its metadata may be out of date", vg)
	}
	v, found := inv.ByName[lv]
	return v, found, nil
}

// MissingVGError is a not-found error for a VG that LVM does not see on this host. Its volumes may still exist.
type MissingVGError struct{ err *api.Error }

func (e *MissingVGError) Error() string { return e.err.Error() }

func (e *MissingVGError) Unwrap() error { return e.err }

// MissingVG returns a MissingVGError.
func MissingVG(vg string) error {
	return &MissingVGError{api.Errorf(api.KindNotFound, "volume group %s was not found on this host", vg)}
}

// IsMissingVG reports whether err is a MissingVGError.
func IsMissingVG(err error) bool {
	var unseen *MissingVGError
	return errors.As(err, &unseen)
}

// IsGone reports whether err proves that a volume does not exist.
func IsGone(err error) bool {
	return api.KindOf(err) == api.KindNotFound && !IsMissingVG(err)
}

// BackingOf returns the UUID of a volume's backing image according to its tags.
func BackingOf(v model.Volume) string {
	uuid, _ := v.HasTagOf(model.TagBacking)
	return uuid
}

// Children returns the overlays of a volume in all managed VGs, according to their tags.
func (ct *Catalog) Children(ctx context.Context, v model.Volume) ([]model.Volume, error) {
	return ct.ManagedWhere(ctx, func(child model.Volume) bool { return BackingOf(child) == v.ID.LV })
}
