package vgread

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// DifferenceError says how one version of a VG differs from LVM's reports of it.
type DifferenceError struct{ VG, Detail string }

func (e *DifferenceError) Error() string { return "in volume group " + e.VG + ", " + e.Detail }

// Verify is Compare, but turns the Reader off if a difference persists with a new binding. The old one can have the former name
// of a device.
func (r *Reader) Verify(ctx context.Context, vg string) error {
	err := r.Compare(ctx, vg)
	if _, differs := errors.AsType[*DifferenceError](err); !differs {
		return err
	}
	r.Rebind()
	err = r.Compare(ctx, vg)
	if difference, differs := errors.AsType[*DifferenceError](err); differs {
		r.Disable(difference.Error())
	}
	return err
}

// Compare runs lvs and vgs, and returns a *DifferenceError if they do not report what Read returns. It fails with ErrUnusual or
// ErrBusy if there is nothing to compare.
func (r *Reader) Compare(ctx context.Context, vg string) error {
	own, err := r.Read(ctx, vg)
	if err != nil {
		return err
	}
	volumes, _, _, err := r.LVM.Inventory(ctx, vg)
	if err != nil {
		return err
	}
	groups, err := r.LVM.VGs(ctx, vg)
	if err != nil {
		return err
	}
	after, err := r.Version(ctx, vg)
	if err != nil {
		return err
	}
	if after != own.Version {
		return fmt.Errorf("cannot compare the metadata of %s: %w", vg, ErrBusy)
	}
	if detail := own.difference(groups, volumes); detail != "" {
		return &DifferenceError{vg, detail}
	}
	return nil
}

// difference describes the first difference from LVM's reports, or returns "".
func (m *Metadata) difference(groups []lvm.VG, volumes []model.Volume) string {
	if len(groups) != 1 {
		return fmt.Sprintf("vgs reports %d groups of that name", len(groups))
	}
	group := groups[0]
	group.Contended = false
	group.Attr = group.Attr[:min(len(group.Attr), len(m.VG.Attr))] // the rest is the state of the host
	if field := differingField(group, m.VG); field != "" {
		return "vgs reports " + field
	}
	if len(volumes) != len(m.Volumes) {
		return fmt.Sprintf("lvs reports %d volumes, not %d", len(volumes), len(m.Volumes))
	}
	slices.SortFunc(volumes, func(a, b model.Volume) int { return strings.Compare(a.LV, b.LV) })
	for i, volume := range volumes {
		if field := differingField(volume, m.Volumes[i]); field != "" {
			return "lvs reports for " + volume.LV + " " + field
		}
	}
	return ""
}

// differingField describes the first field in which two structs differ, or returns "".
func differingField[T any](reported, own T) string {
	for field, value := range reflect.ValueOf(reported).Fields() {
		other := reflect.ValueOf(own).FieldByIndex(field.Index)
		if !reflect.DeepEqual(value.Interface(), other.Interface()) {
			return fmt.Sprintf("%s %v, not %v", field.Name, value, other)
		}
	}
	return ""
}
