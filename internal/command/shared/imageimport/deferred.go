package imageimport

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/foreign"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// longestSource is the length of an escaped path that fits into each tag that names it.
const longestSource = 900

// pullChunk is the unit of a block pull, in bytes. QEMU writes all of it if any part has data, including the holes of a sparse source.
const pullChunk = 512 << 10

// Deferred turns the plan of a thin copy into that of an overlay on the source, which package backfill fills while the guest runs.
// The volume has room for that copy from the start.
func (k Planner) Deferred(ctx context.Context, p Plan) (Plan, error) {
	p.Tags = copyplan.WithThin([]string{model.TagFormat + storage.Qcow2, model.TagRestoring}, p.Size)
	if p.Bandwidth > 0 {
		p.Tags = append(p.Tags, fmt.Sprint(model.TagRestoringRate, p.Bandwidth))
	}
	for _, image := range p.Images {
		file, format, err := backingFile(image)
		if err != nil {
			return p, err
		}
		if err := foreign.CheckReadable(ctx, k.Files, file); err != nil {
			return p, api.Errorf(api.KindOf(err), "%v, or omit --start-now", err)
		}
		p.Below = append(p.Below, api.Image{Path: file.Path, Format: format})
		p.Tags = append(p.Tags, foreign.SourceOf(file).Tag())
	}

	p.Chain = p.Below
	p.Empty = true
	p.Bytewise = false
	p.Options = nil
	err := k.planSpace(ctx, &p, p.Size, imagefile.Description{})
	return p, err
}

// NotDeferrable returns the refusal of a source from which no guest may run. property completes the sentence "SOURCE ...".
func NotDeferrable(source, property string) error {
	return refuse.Unsupported("a guest cannot run from %s, which %s; omit --start-now to copy it before the start", source, property)
}

// backingFile returns the file with the data of an image, and the format in which QEMU opens it. That is raw or qcow2: QEMU's
// drivers for other formats are meant for conversions, and open further files.
func backingFile(image imagefile.Image) (file hostfile.File, format string, _ error) {
	file = image.File
	format = image.Format
	if image.Flat {
		file = image.Data[0]
		format = storage.Raw
	}

	var property string
	switch {
	case file.IsMember():
		property = "is in an archive"
	case format == imagefile.VMDK:
		property = "is a sparse or split VMDK image"
	case format != storage.Raw && format != storage.Qcow2:
		property = "is a " + format + " image"
	case format == storage.Qcow2 && len(image.Data) > 0:
		property = "has an external data file"
	case file.Device != 0:
		property = "is a block device, and so would not show a change"
	case strings.ContainsAny(file.Path, `"*?[]{}^\`) || strings.ContainsFunc(file.Path, unicode.IsControl):
		property = "has a character in its path that AppArmor does not allow"
	case len(foreign.SourceOf(file).Tag()) > longestSource:
		property = "has too long a path"
	default:
		return file, format, nil
	}
	return file, format, NotDeferrable(image.File.Name(), property)
}
