package deps

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// AdmitPortable is Admit for a volume that every host must be able to open. Even root may use only managed volumes.
func (d Deps) AdmitPortable(ctx context.Context, v storage.Volume) ([]api.Image, error) {
	for _, l := range v.Backing {
		if !Openable([]storage.Layer{l}) {
			return nil, Unsupported("%s has the backing image %q, which is not a plain image on a volume named /dev/VG/LV; "+
				"if you trust it, run %s first, or attach the disk with 'virsh attach-device'",
				v.Name(), l.Path, api.Advise("virtlvm volume flatten %s", v.Name()))
		}
	}
	return d.Admit(command.WithRoot(ctx, false), v.Layers(), 1)
}

// CreateFileTarget is CreateTarget for the temporary file of t.
func (d Deps) CreateFileTarget(ctx context.Context, src storage.Volume, t hostfile.Target, key, format string, shallow bool) error {
	header, err := qemuimg.Scratch(func(path string) error { return d.CreateTarget(ctx, src, path, format, shallow) })
	if err != nil {
		return err
	}
	var size int64
	if format == FormatRaw {
		size = src.VirtualSize() + src.Image.Header.Keys.Length
	}
	return d.Files.Create(ctx, t, key, size, header)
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
