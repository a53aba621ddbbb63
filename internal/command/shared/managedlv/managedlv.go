// Package managedlv is what commands do with a managed volume: its name, state, identity and locks, and its zeroing.
package managedlv

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// Mebibyte is the unit of --bandwidth.
const Mebibyte = 1 << 20

// Device is a volume's path.
func Device(name string) string { return "/dev/" + name }

// VGOf returns the VG part of a VG/LV name.
func VGOf(volume string) string {
	vg, _, _ := strings.Cut(volume, "/")
	return vg
}

// SplitName splits "vg/lv" or "/dev/vg/lv".
func SplitName(name string) (vg, lv string, err error) {
	return lvm.SplitName(strings.TrimPrefix(name, "/dev/"))
}

// OfHold returns the volume of a hold, without size or tags.
func OfHold(h model.Hold) model.Volume {
	vg, lv, _ := strings.Cut(h.Name, "/")
	return model.Volume{ID: h.Volume, VG: vg, LV: lv, LockLV: h.LockLV}
}

// Result describes a volume that a command has created or changed. v is zero if LVM could not be queried.
func Result(name string, v model.Volume, format string, virtual int64) api.VolumeResult {
	return api.VolumeResult{
		Volume: name, Path: Device(name), Format: cmp.Or(format, storage.Raw), UUID: v.ID.LV, Size: v.Size, VirtualSize: virtual,
	}
}

// Finder looks volumes up by name.
type Finder interface {
	Lookup(ctx context.Context, name string) (model.Volume, error)
}

// Acquirer locks and activates volumes.
type Acquirer interface {
	Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error)
}

// LookupPlanned is Engine.Lookup for the volume that a command was planned for.
func LookupPlanned(ctx context.Context, e Finder, name string, id model.VolumeID) (model.Volume, error) {
	v, err := e.Lookup(ctx, name)
	if err != nil {
		return v, err
	}
	return v, Unreplaced(v, id)
}

// AcquirePlanned is Engine.Acquire for the volume that a command was planned for.
func AcquirePlanned(
	ctx context.Context, e Acquirer, w activation.Owner, name string, id model.VolumeID, r model.Role,
) (model.Volume, error) {
	v, err := e.Acquire(ctx, w, name, r)
	if err != nil {
		return v, err
	}
	return v, Unreplaced(v, id)
}

// Unreplaced returns nil if a name still belongs to the volume that the command was planned for.
func Unreplaced(v model.Volume, planned model.VolumeID) error {
	if v.ID != planned {
		return refuse.InUse("%s was replaced by another volume after the command was submitted; repeat the command", v.Name())
	}
	return nil
}

// EraseTags returns the volume's incomplete and erase-progress tags, except those in but.
func EraseTags(v model.Volume, but ...string) []string {
	var all []string
	for _, tag := range v.Tags {
		isOurs := strings.HasPrefix(tag, model.TagIncomplete) || strings.HasPrefix(tag, model.TagErased)
		if isOurs && !slices.Contains(but, tag) {
			all = append(all, tag)
		}
	}
	return all
}

// CheckComplete refuses an incomplete volume.
func CheckComplete(v model.Volume) error {
	if v.HasTag(model.TagCompacting) {
		return refuse.InUse("%s is being compacted; if that was interrupted, run %s",
			v.Name(), api.Advise("virtlvm volume compact %s", v.Name()))
	}
	if key, ok := v.HasTagOf(model.TagIncomplete); ok {
		return refuse.InUse("%s is incomplete: command %s is still writing it or has failed; see %s",
			v.Name(), key, api.Advise("virtlvm command list"))
	}
	return nil
}

// CheckCurrent refuses an incomplete or superseded volume.
func CheckCurrent(v model.Volume) error {
	if err := CheckComplete(v); err != nil {
		return err
	}
	if v.HasTag(model.TagSuperseded) {
		return refuse.InUse("%s is superseded: it is outdated because its data was moved to another volume, or restored; "+
			"to get at its content, run %s", v.Name(), api.Advise("virtlvm volume copy %s VG/LV", v.Name()))
	}
	return nil
}

// CheckTemplate returns nil if a volume may be used as a backing image.
func CheckTemplate(below model.Volume) error {
	if err := CheckCurrent(below); err != nil {
		return err
	}
	if !below.Template() {
		return refuse.BadRequest("%s is not a template, so a guest could modify it and corrupt its overlays; mark it with %s",
			below.Name(), api.Advise("virtlvm volume template %s", below.Name()))
	}
	return nil
}

// CheckPlain refuses a volume that is more than its bytes.
func CheckPlain(v model.Volume) error {
	isPlain := v.SegType == "linear" || v.SegType == "striped"
	if !isPlain || v.Origin != "" {
		return refuse.Unsupported("%s is an LVM snapshot or has the type %s, which a copy would lose; copy and remove it by hand",
			v.Name(), v.SegType)
	}
	return nil
}

// KeptNote explains why an incomplete volume could not be removed. It returns the error instead if a retry may help.
func KeptNote(volume string, err error) (note api.Text, again error) {
	if err == nil {
		return api.Text{}, nil
	}
	switch api.KindOf(err) {
	case api.KindInUse, api.KindHeld:
		return api.Textf("the incomplete volume %s remains: %v; remove it with %s once it is no longer in use",
			volume, err, api.Advise("virtlvm volume delete %s", volume)), nil
	case api.KindOutOfScope:
		return api.Textf("the incomplete copy %s remains: %v", volume, err), nil
	case api.KindForbidden: // another command created it
		return api.Textf("%v", err), nil
	}
	return api.Text{}, err
}

// ContentTags returns the tags that describe the image on a volume.
func ContentTags(v model.Volume) []string {
	prefixes := []string{model.TagFormat, model.TagBacking, model.TagLUKS, model.TagReplaced, model.TagLink}
	var all []string
	for _, tag := range v.Tags {
		hasPrefix := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(tag, prefix) })
		if hasPrefix || copyplan.IsThinTag(tag) || tag == model.TagCompacting {
			all = append(all, tag)
		}
	}
	return all
}
