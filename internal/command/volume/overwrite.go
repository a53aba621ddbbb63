package volume

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
)

// keepFormat converts to the format that the destination has now.
func keepFormat(p *deps.CopyPlan, src, dst storage.Volume) error {
	switch err := cmp.Or(src.FormatErr, dst.FormatErr); {
	case err != nil || src.Image.Format == dst.Image.Format:
		return err
	case !src.Declared && dst.Format() == "":
		return deps.BadRequest("a guest uses %s as a %s image, and the format of %s is not declared: specify --from-format raw to copy an image byte for byte, or --from-format raw --to-format qcow2 to convert a raw disk", dst.Name(), dst.Image.Format, src.Name())
	case !dst.Declared && deps.Convertible(src, false) != nil:
		return nil // nothing expects a raw disk there
	}
	p.Format, p.ToFormat = "", dst.Image.Format
	return deps.PlanContent(p, src, deps.Device(dst.VG))
}

// replaceable returns nil if the guests that use the destination can start from the copy.
func replaceable(p deps.CopyPlan, src, dst storage.Volume) error {
	if slices.ContainsFunc(src.Backing, func(l storage.Layer) bool { return l.Volume == dst.Name() }) {
		return deps.InUse("%s is a backing image of %s; specify another destination", dst.Name(), src.Name())
	}
	format := p.ToFormat
	if p.Bytewise() {
		format = src.Image.Format
	}
	for _, u := range dst.Uses {
		var expects string
		switch encrypted := u.Encryption.Format != ""; {
		case u.Part != api.PartDisk:
		case encrypted && !src.Image.Encrypted():
			expects = "an encrypted image"
		case u.UUID != "" && !encrypted && src.Image.Encrypted():
			expects = "an unencrypted image"
		case u.Encryption.UUID != "" && u.Encryption.UUID != cmp.Or(src.Image.Encryption.UUID, u.Encryption.UUID):
			expects = "an image for the secret " + u.Encryption.UUID
		case u.Format != format && (src.Declared || !p.Bytewise()):
			expects = "format " + u.Format
		case u.Sliced || u.DataFile != "":
			expects = "a <slice> or an external data file"
		}
		if expects != "" {
			return deps.Unsupported("%s %s and expects %s; it could not use a copy of %s: change or detach that disk first", dst.Name(), storage.Describe(u), expects, src.Name())
		}
	}
	return nil
}

// overwritable describes a volume, or refuses it if anything depends on its current content.
func (k volumeCopy) overwritable(ctx context.Context, dst model.Volume) (storage.Volume, error) {
	old, err := k.Describe(ctx, dst, "", storage.Overwrite)
	// The copy removes the tag, so that a guest could start from both this volume and the moved one.
	if used := old.Unreferenced(); err == nil && used != nil && dst.HasTag(model.TagSuperseded) {
		err = deps.InUse("%s was moved elsewhere, and %v: change that definition first; if the guest is to start from the copy, keep it shut off everywhere and run 'lvchange --deltag %s %s'", dst.Name(), used, model.TagSuperseded, dst.Name())
	}
	if err != nil {
		return old, err
	}
	return old, checkNotScratch(ctx, k.Deps, dst)
}

func sharedDestination(dst model.Volume) error {
	return deps.Unsupported("%s is tagged %s (a template or cluster disk) and cannot be overwritten", dst.Name(), model.TagShared)
}

func tooSmall(dst model.Volume, need int64) error {
	return deps.BadRequest("%s is too small (%s, but %s required); extend it with 'lvextend -L %db %s'", dst.Name(), api.FormatSize(dst.Size), api.FormatSize(need), need, dst.Name())
}
