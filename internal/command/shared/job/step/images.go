package step

import (
	"context"

	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
)

type checkImages []imagefile.Image

// CheckStep returns a step that fails if an image is truncated or corrupt.
func CheckStep(images ...imagefile.Image) []string { return commandLine("check", checkImages(images)) }

func (s checkImages) run(ctx context.Context, h Host) error {
	for _, image := range s {
		if err := image.Check(ctx, h.Files); err != nil {
			return err
		}
	}
	return nil
}

type unchanged []hostfile.File

// UnchangedStep returns a step that fails if a file was modified or replaced since planning.
func UnchangedStep(files ...hostfile.File) []string {
	return commandLine("unchanged", unchanged(files))
}

func (s unchanged) run(ctx context.Context, h Host) error {
	for _, f := range s {
		if err := h.Files.Unchanged(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

type checkManifest []appliance.Digest

// ManifestStep returns a step that fails unless each file has the digest that its manifest states.
func ManifestStep(digests ...appliance.Digest) []string {
	return commandLine("manifest", checkManifest(digests))
}

func (s checkManifest) run(ctx context.Context, h Host) error {
	for _, d := range s {
		if err := d.Verify(ctx, h.Files); err != nil {
			return err
		}
	}
	return nil
}
