package deps

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Nothing extends a volume while qemu-img writes it, and a block job can outrun the extension monitor. A thin copy is
// therefore created with room for all that the source may contain, and trimmed afterwards.

// ThinFormat sets the format that --thin implies, or refuses another one.
func ThinFormat(thin bool, format *string) error {
	if !thin {
		return nil
	}
	if *format = cmp.Or(*format, FormatQcow2); *format != FormatQcow2 {
		return BadRequest("a thin volume must be qcow2, not %s; omit the format or --thin", *format)
	}
	return nil
}

// IsThinTag reports whether only thin volumes have a tag.
func IsThinTag(tag string) bool { return tag == model.TagThin || strings.HasPrefix(tag, model.TagSize) }

// WithoutThin returns the tags of a copy that is not thin.
func WithoutThin(tags []string) []string { return slices.DeleteFunc(slices.Clone(tags), IsThinTag) }

// WithThin returns the tags of a thin copy. They are unchanged unless they declare qcow2.
func WithThin(tags []string, virtual int64) []string {
	if !slices.Contains(tags, model.TagFormat+FormatQcow2) {
		return tags
	}
	return append(WithoutThin(tags), model.ThinTags(virtual)...)
}

// IsThin reports whether tags are those of a thin volume.
func IsThin(tags []string) bool { return slices.Contains(tags, model.TagThin) }

// ThinSource is the source of a thin copy.
type ThinSource struct {
	storage.Volume
	File hostfile.File // zero for a managed volume
	// UUID and Target identify the disk if its guest is running.
	UUID, Target string
	Flatten      bool // the copy includes the backing chain
	Bytewise     bool // the image is copied as it is
}

// CopySize returns an upper bound for the end of the copied qcow2 image. For a bytewise copy, it is the number of bytes
// to copy.
func (z Sizer) CopySize(ctx context.Context, s ThinSource) (int64, error) {
	if s.Bytewise {
		if s.File.Path != "" {
			return s.Size, nil
		}
		return z.ImageEnd(ctx, s.Volume.Volume), nil
	}
	virtual, options := s.VirtualSize(), s.Image.Header.Options
	data, err := z.topData(ctx, s)
	if err != nil {
		return 0, err
	}
	if s.Flatten {
		for _, l := range s.Backing {
			data += z.LayerData(ctx, l.Volume, l.Format, virtual, options)
		}
	}
	size, err := z.ImageSize(ctx, virtual, data, options)
	return size + KeySpace(s.Image), err
}

// ThinCopySize returns the size of the volume for a thin copy.
func (z Sizer) ThinCopySize(ctx context.Context, vg string, s ThinSource) (int64, error) {
	used, err := z.CopySize(ctx, s)
	if err != nil {
		return 0, err
	}
	return z.ThinSize(ctx, vg, s.VirtualSize(), used)
}

// ImageSize returns an upper bound for a qcow2 image that contains data bytes.
func (z Sizer) ImageSize(ctx context.Context, virtual, data int64, options []string) (int64, error) {
	full, err := z.Images.Measure(ctx, virtual, options...)
	return full - max(0, virtual-data), err
}

func (z Sizer) topData(ctx context.Context, s ThinSource) (data int64, err error) {
	switch options := s.Image.Header.Options; {
	case s.File.Path == "":
		data = z.LayerData(ctx, s.Image.Volume, s.Image.Format, s.VirtualSize(), options)
	case s.UUID != "" && s.Image.Format == FormatQcow2: // unlike qemu-img, a block job copies preallocated clusters
		read := func(r storage.Range) ([]byte, error) { return z.Files.Read(ctx, s.File, r.Offset, r.Length) }
		data, err = storage.MappedSize(read, storage.ClusterSize(options))
	case s.Image.Encrypted():
		data = s.Size
	default:
		data, err = imagefile.Image{File: s.File, Format: s.Image.Format}.DataSize(ctx, z.Files, storage.ClusterSize(options))
	}
	if err != nil || s.UUID == "" {
		return data, err
	}
	written, err := z.Virt.Written(ctx, s.UUID, s.Target) // the tables on the storage lack what is not flushed
	return max(data, written), err
}

// LayerData returns an upper bound for the data that a volume adds to a copy with the given size and creation options.
func (z Sizer) LayerData(ctx context.Context, volume, format string, virtual int64, options []string) int64 {
	v, err := z.Engine.Lookup(ctx, volume)
	if err != nil { // not a managed volume
		return virtual
	}
	if format == FormatQcow2 {
		if data, err := storage.MappedSize(z.Reader(ctx, v), storage.ClusterSize(options)); err == nil {
			return data
		}
	}
	return v.Size
}

// Reader reads a volume, which need not be active.
func (z Sizer) Reader(ctx context.Context, v model.Volume) storage.Reader {
	if len(z.Engine.HoldsOf(v.ID)) > 0 {
		return func(r storage.Range) ([]byte, error) { return storage.Read(ctx, z.Resolver.Root+Device(v.Name()), r) }
	}
	return z.Engine.Readers(ctx, z.Resolver.Root, v.VG)(v.LV)
}

// ImageEnd returns the end of the qcow2 image on an idle volume in whole MiB, or the volume's size if that is unknown.
func (z Sizer) ImageEnd(ctx context.Context, v model.Volume) int64 {
	u, err := storage.ParseUsage(z.Reader(ctx, v))
	if err != nil {
		return v.Size
	}
	return min(v.Size, RoundUp(u.End, Mebibyte))
}

// Head names the first bytes of a volume as a raw image.
func Head(volume string, size int64) string {
	return qemuimg.JSONName(qemuimg.Node{"driver": FormatRaw, "size": size, "file": qemuimg.Node{"filename": Device(volume)}})
}

// Trim reduces a qcow2 volume to its image plus the headroom. Only the command may hold it. wipe zeroes what is freed.
func (d Deps) Trim(ctx context.Context, w activation.Work, v model.Volume, virtual int64, wipe bool) error {
	g, err := d.Engine.Space(ctx, v.VG)
	if err != nil {
		return err
	}
	g.Free += v.Size
	size := g.ThinSize(virtual, d.Sizer().ImageEnd(ctx, v))
	if size >= v.Size {
		return nil
	}
	if wipe {
		if err := d.Zeroer().ZeroRange(ctx, v, size); err != nil {
			return err
		}
	}
	return d.Engine.Resize(ctx, w, v, size)
}

// TrimCopy trims a finished copy if it is to get the tags of a thin volume. A copy that stays larger is still valid, so
// it returns only the errors that require a retry.
func (d Deps) TrimCopy(ctx context.Context, w activation.Work, v model.Volume, tags []string) error {
	if !IsThin(tags) || w.Guest != "" || !d.Holds(w, v) {
		return nil
	}
	err := d.Trim(ctx, w, v, model.Volume{Tags: tags}.TaggedSize(), !v.HasTag(model.TagCommand+w.Key) && d.ZeroFirst(ctx, v.VG))
	if err != nil && !OutcomeUnknown(ctx, err) {
		api.Warn(ctx, api.WarnOther, "", "%s is larger than its data requires (%v); run %s",
			v.Name(), err, api.Advise("virtlvm volume compact %s", v.Name()))
		return nil
	}
	return err
}
