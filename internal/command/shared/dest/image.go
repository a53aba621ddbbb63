package dest

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Image is the idle source of a copy: a volume that the command holds, or else a file.
type Image struct {
	deps.Deps
	Volume model.Volume
	File   hostfile.File
	// Qcow2 is set if the source is declared to have that format.
	Qcow2 bool
}

func (i Image) size() int64 {
	if i.File.Path != "" {
		return i.File.Size
	}
	return i.Volume.Size
}

func (i Image) reader(ctx context.Context) storage.Reader {
	if i.File.Path == "" {
		return i.Sizer().Reader(ctx, i.Volume)
	}
	return func(r storage.Range) ([]byte, error) { return i.Files.Read(ctx, i.File, r.Offset, r.Length) }
}

func (i Image) place(volume model.Volume, file hostfile.File) step.ImagePlace {
	if file.Path != "" {
		return step.ImagePlace{File: file}
	}
	return step.ImagePlace{Device: i.Resolver.Root + "/dev/disk/by-id/dm-uuid-" + volume.ID.DMUUID()}
}

// HasTables reports whether the source is a qcow2 image whose tables say what a copy needs.
func (i Image) HasTables(ctx context.Context) (bool, error) {
	if !i.Qcow2 {
		return false, nil
	}
	return storage.Intact(i.reader(ctx), i.size())
}

// CopyTo describes the copy of an image that HasTables.
func (i Image) CopyTo(to Target) step.ImageCopy {
	return step.ImageCopy{From: i.place(i.Volume, i.File), To: i.place(to.Volume, to.File), Size: i.size()}
}

// FillFrom is Fill for a source that may be copied without a conversion, as raw to raw. Of a qcow2 image, such a copy takes
// only what is in use. A damaged image is copied whole, because a repair may need any part of it.
func (t Target) FillFrom(ctx context.Context, from Image, c qemuimg.Copy, size int64) ([]job.Step, error) {
	converts := c.From.Format != storage.Raw || c.To.Format != storage.Raw
	if converts {
		return t.Fill(c, size, from.File), nil
	}
	hasTables, err := from.HasTables(ctx)
	if err != nil {
		return nil, err
	}
	if !hasTables {
		return t.Fill(c, size, from.File), nil
	}

	image := from.CopyTo(t)
	image.Bandwidth = c.Bandwidth
	return image.Steps(size), nil
}
