package deps

import (
	"cmp"
	"context"
	"slices"
	"strings"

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

func isThinTag(tag string) bool { return tag == model.TagThin || strings.HasPrefix(tag, model.TagSize) }

// WithoutThin returns the tags of a copy that is not thin.
func WithoutThin(tags []string) []string { return slices.DeleteFunc(slices.Clone(tags), isThinTag) }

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
func (d Deps) CopySize(ctx context.Context, s ThinSource) (int64, error) {
	if s.Bytewise {
		if s.File.Path != "" {
			return s.Size, nil
		}
		return d.ImageEnd(ctx, s.Volume.Volume), nil
	}
	virtual, options := s.VirtualSize(), s.Image.Header.Options
	data, err := d.topData(ctx, s)
	if err != nil {
		return 0, err
	}
	if s.Flatten {
		for _, l := range s.Backing {
			data += d.LayerData(ctx, l.Volume, l.Format, virtual, options)
		}
	}
	size, err := d.ImageSize(ctx, virtual, data, options)
	return size + KeySpace(s.Image), err
}

// ThinCopySize returns the size of the volume for a thin copy.
func (d Deps) ThinCopySize(ctx context.Context, vg string, s ThinSource) (int64, error) {
	used, err := d.CopySize(ctx, s)
	if err != nil {
		return 0, err
	}
	return d.ThinSize(ctx, vg, s.VirtualSize(), used)
}

// ImageSize returns an upper bound for a qcow2 image that contains data bytes.
func (d Deps) ImageSize(ctx context.Context, virtual, data int64, options []string) (int64, error) {
	full, err := d.Images.Measure(ctx, virtual, options...)
	return full - max(0, virtual-data), err
}

func (d Deps) topData(ctx context.Context, s ThinSource) (data int64, err error) {
	switch options := s.Image.Header.Options; {
	case s.File.Path == "":
		data = d.LayerData(ctx, s.Image.Volume, s.Image.Format, s.VirtualSize(), options)
	case s.UUID != "" && s.Image.Format == FormatQcow2: // unlike qemu-img, a block job copies preallocated clusters
		read := func(r storage.Range) ([]byte, error) { return d.Files.Read(ctx, s.File, r.Offset, r.Length) }
		data, err = storage.MappedSize(read, storage.ClusterSize(options))
	case s.Image.Encrypted():
		data = s.Size
	default:
		data, err = imagefile.Image{File: s.File, Format: s.Image.Format}.DataSize(ctx, d.Files, storage.ClusterSize(options))
	}
	if err != nil || s.UUID == "" {
		return data, err
	}
	written, err := d.Virt.Written(ctx, s.UUID, s.Target) // the tables on the storage lack what is not flushed
	return max(data, written), err
}

// LayerData returns an upper bound for the data that a volume adds to a copy with the given size and creation options.
func (d Deps) LayerData(ctx context.Context, volume, format string, virtual int64, options []string) int64 {
	v, err := d.Engine.Lookup(ctx, volume)
	if err != nil { // not a managed volume
		return virtual
	}
	if format == FormatQcow2 {
		if data, err := storage.MappedSize(d.Reader(ctx, v), storage.ClusterSize(options)); err == nil {
			return data
		}
	}
	return v.Size
}

// Reader reads a volume, which need not be active.
func (d Deps) Reader(ctx context.Context, v model.Volume) storage.Reader {
	if len(d.Engine.HoldsOf(v.ID)) > 0 {
		return func(r storage.Range) ([]byte, error) { return storage.Read(ctx, d.Resolver.Root+Device(v.Name()), r) }
	}
	return d.Engine.Readers(ctx, d.Resolver.Root, v.VG)(v.LV)
}

// ImageEnd returns the end of the qcow2 image on an idle volume in whole MiB, or the volume's size if that is unknown.
func (d Deps) ImageEnd(ctx context.Context, v model.Volume) int64 {
	u, err := storage.ParseUsage(d.Reader(ctx, v))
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
	size := g.ThinSize(virtual, d.ImageEnd(ctx, v))
	if size >= v.Size {
		return nil
	}
	if wipe {
		if err := d.ZeroRange(ctx, v, size); err != nil {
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
	err := d.Trim(ctx, w, v, model.Volume{Tags: tags}.TaggedSize(), !v.HasTag(model.TagCommand+w.Key) && d.ZeroFirst(v.VG))
	if err != nil && !OutcomeUnknown(ctx, err) {
		d.Log.Warn("cannot reduce a thin copy; run 'virtlvm volume compact'", "volume", v.Name(), "err", err)
		return nil
	}
	return err
}

// MarkThin tags a qcow2 volume as thin, and replaces its tagged size.
func (d Deps) MarkThin(ctx context.Context, w activation.Work, v model.Volume, virtual int64) error {
	add := append(model.ThinTags(virtual), model.TagFormat+FormatQcow2)
	return d.Engine.Retag(ctx, w, v, add, slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool {
		return !isThinTag(tag) || slices.Contains(add, tag)
	}))
}

// NoRoom is NoSpace for a shortage according to Engine.ExtentSize, which may be due to the reserve.
func (d Deps) NoRoom(ctx context.Context, vg string, need, free int64) error {
	g, _ := d.Engine.Space(ctx, vg) // only the wording depends on it
	return cmp.Or(g.CheckReserve(need), NoSpace(vg, need, free))
}
