package deps

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// LookupPlanned is Engine.Lookup for the volume that a command was planned for.
func LookupPlanned(ctx context.Context, e Engine, name string, id model.VolumeID) (model.Volume, error) {
	v, err := e.Lookup(ctx, name)
	if err != nil {
		return v, err
	}
	return v, Unreplaced(v, id)
}

// AcquirePlanned is Engine.Acquire for the volume that a command was planned for.
func AcquirePlanned(ctx context.Context, e Engine, w activation.Work, name string, id model.VolumeID, r model.Role) (model.Volume, error) {
	v, err := e.Acquire(ctx, w, name, r)
	if err != nil {
		return v, err
	}
	return v, Unreplaced(v, id)
}

// EraseTags returns the volume's incomplete and erase-progress tags, except those in but.
func EraseTags(v model.Volume, but ...string) []string {
	var all []string
	for _, tag := range v.Tags {
		ours := strings.HasPrefix(tag, model.TagIncomplete) || strings.HasPrefix(tag, model.TagErased)
		for _, b := range but {
			ours = ours && tag != b
		}
		if ours {
			all = append(all, tag)
		}
	}
	return all
}

// ContentTags returns the tags that describe the image on a volume.
func ContentTags(v model.Volume) []string {
	var all []string
	for _, tag := range v.Tags {
		if strings.HasPrefix(tag, model.TagFormat) || strings.HasPrefix(tag, model.TagBacking) || strings.HasPrefix(tag, model.TagLUKS) ||
			strings.HasPrefix(tag, model.TagReplaced) || IsThinTag(tag) || tag == model.TagCompacting || strings.HasPrefix(tag, model.TagLink) {
			all = append(all, tag)
		}
	}
	return all
}

// VolumeOf returns the volume of a hold, without size or tags.
func VolumeOf(h model.Hold) model.Volume {
	vg, lv, _ := strings.Cut(h.Name, "/")
	return model.Volume{ID: h.Volume, VG: vg, LV: lv, LockLV: h.LockLV}
}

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

// CheckCurrent refuses an incomplete or superseded volume.
func CheckCurrent(v model.Volume) error {
	if err := CheckComplete(v); err != nil {
		return err
	}
	if v.HasTag(model.TagSuperseded) {
		return InUse("%s is superseded: it is outdated because its data was moved to another volume, or restored; "+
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
		return BadRequest("%s is not a template, so a guest could modify it and corrupt its overlays; mark it with %s",
			below.Name(), api.Advise("virtlvm volume template %s", below.Name()))
	}
	return nil
}

// CheckPlain refuses a volume that is more than its bytes.
func CheckPlain(v model.Volume) error {
	if v.SegType != "linear" && v.SegType != "striped" || v.Origin != "" {
		return Unsupported("%s is an LVM snapshot or has the type %s, which a copy would lose; copy and remove it by hand", v.Name(), v.SegType)
	}
	return nil
}
