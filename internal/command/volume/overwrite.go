package volume

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// planOverwrite plans a copy over an existing volume. Unless a format was requested, the destination keeps the format that
// its guest expects.
func (k volumeCopy) planOverwrite(
	ctx context.Context, plan *copies.Plan, source storage.Volume, destination model.Volume, formatRequested bool,
) error {
	plan.Destination = destination.Name()
	plan.Existed = destination.ID
	plan.Was = destination.Tags
	if err := k.Engine.Free(ctx, activation.Owner{}, destination, model.RoleWritable); err != nil {
		return err
	}
	oldContent, err := k.overwritable(ctx, destination)
	if err != nil {
		return err
	}
	if !formatRequested {
		if err := keepFormat(plan, source, oldContent); err != nil {
			return err
		}
	}

	switch {
	case destination.Thin():
		plan.Tags = copyplan.WithThin(plan.Tags, source.VirtualSize())
	case destination.Size > source.VirtualSize():
		plan.Tags = copyplan.WithoutThin(plan.Tags)
	}
	mayGrow := copyplan.IsThin(plan.Tags)
	if plan.Method().Verbatim() && !mayGrow && destination.Size < source.Size {
		return tooSmall(oldContent, source.Size)
	}

	if err := checkReplaceable(*plan, source, oldContent); err != nil {
		return err
	}
	if oldContent.Image.Encrypted() && !source.Image.Encrypted() {
		api.Warn(ctx, api.WarnProtection, "", "%s is encrypted now, but the copy of %s will not be", destination.Name(), source.Name())
	}
	return k.admit(ctx, plan, oldContent)
}

// overwritable describes a volume, or refuses it if anything depends on its current content.
func (k volumeCopy) overwritable(ctx context.Context, destination model.Volume) (storage.Volume, error) {
	content, err := k.Sources().Describe(ctx, destination, "", storage.Overwrite)
	reference := content.Unreferenced()
	if err != nil {
		return storage.Volume{}, err
	}

	// The copy removes the tag, so that a guest could start from both this volume and the moved one.
	if reference != nil && destination.HasTag(model.TagSuperseded) {
		return storage.Volume{}, refuse.InUse("%s was moved elsewhere, and %v: change that definition first; "+
			"if the guest is to start from the copy, keep it shut off everywhere and run %s",
			destination.Name(), reference, api.Advise("lvchange --deltag %s %s", model.TagSuperseded, destination.Name()))
	}
	return content, checkNotScratch(ctx, k.Deps, destination)
}

// keepFormat plans a conversion to the format that the destination has now, if the source has another.
func keepFormat(plan *copies.Plan, source, destination storage.Volume) error {
	if source.FormatErr != nil {
		return source.FormatErr
	}
	if destination.FormatErr != nil {
		return destination.FormatErr
	}

	switch {
	case source.Image.Format == destination.Image.Format:
		return nil
	case !source.Declared && destination.Format() == "":
		return refuse.BadRequest("a guest uses %s as a %s image, and the format of %s is not declared: "+
			"specify --from-format raw to copy an image byte for byte, or --from-format raw --to-format qcow2 to convert a raw disk",
			destination.Name(), destination.Image.Format, source.Name())
	case !destination.Declared && copyplan.Convertible(source, false) != nil:
		return nil // nothing expects a raw disk there
	}

	plan.Format = ""
	plan.ToFormat = destination.Image.Format
	return plan.Choose(source, managedlv.Device(destination.VG))
}

// checkReplaceable returns nil if the guests that use the destination can start from the copy.
func checkReplaceable(plan copies.Plan, source, destination storage.Volume) error {
	for _, layer := range source.Backing {
		if layer.Volume == destination.Name() {
			return refuse.InUse("%s is a backing image of %s; specify another destination", destination.Name(), source.Name())
		}
	}

	for _, use := range destination.Uses {
		if use.Part != api.PartDisk {
			continue
		}
		if expected := unmetExpectation(use, plan, source); expected != "" {
			return refuse.Unsupported("%s %s and expects %s; it could not use a copy of %s: change or detach that disk first",
				destination.Name(), storage.Describe(use), expected, source.Name())
		}
	}
	return nil
}

// unmetExpectation returns what a guest's disk expects of its image and the copy would not provide, or "".
func unmetExpectation(disk api.VolumeUse, plan copies.Plan, source storage.Volume) string {
	format := plan.ToFormat
	if plan.Method().Verbatim() {
		format = source.Image.Format
	}
	formatKnown := source.Declared || !plan.Method().Verbatim()

	expectsEncrypted := disk.Encryption.Format != ""
	expectedSecret := disk.Encryption.UUID
	sourceSecret := source.Image.Encryption.UUID
	secretsKnown := expectedSecret != "" && sourceSecret != ""

	switch {
	case expectsEncrypted && !source.Image.Encrypted():
		return "an encrypted image"
	case !expectsEncrypted && source.Image.Encrypted():
		return "an unencrypted image"
	case secretsKnown && expectedSecret != sourceSecret:
		return "an image for the secret " + expectedSecret
	case formatKnown && disk.Format != format:
		return "format " + disk.Format
	case disk.Sliced || disk.DataFile != "":
		return "a <slice> or an external data file"
	}
	return ""
}

func sharedDestination(destination model.Volume) error {
	return refuse.Unsupported("%s is a template or cluster disk and cannot be overwritten", destination.Name())
}

// hasUnzeroedSpace reports whether a volume can contain the data of deleted volumes: beside its image, or where its creation or
// extension was interrupted. If a raw disk is copied over it, the rest is zeroed.
func hasUnzeroedSpace(volume storage.Volume) bool {
	_, incomplete := volume.HasTagOf(model.TagIncomplete)
	return incomplete || volume.Image.Format == storage.Qcow2
}

func tooSmall(destination storage.Volume, need int64) error {
	remedy := api.Advise("virtlvm volume resize %s --size %dB", destination.Name(), need)
	if hasUnzeroedSpace(destination) { // that command would resize the image, or refuse the volume
		remedy = api.Advise("lvextend -L %db %s", need, destination.Name())
	}
	return refuse.BadRequest("%s is too small (%s, but %s required); extend it with %s",
		destination.Name(), api.FormatSize(destination.Size), api.FormatSize(need), remedy)
}
