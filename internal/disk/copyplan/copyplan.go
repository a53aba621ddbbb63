// Package copyplan decides how a disk image is copied, and computes the space that the copy needs. Copies, clones, imports,
// restores, moves and migrations describe a Source and what is Wanted, and get a Copy. The package changes nothing.
package copyplan

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// Method is how a copy gets its data.
type Method int

// Methods.
const (
	Bytes        Method = iota // the whole volume or file, as it is
	UsedClusters               // a volume as it is, up to the end of its qcow2 image
	Convert                    // a new image with the guest's data
	Flatten                    // a new image with the guest's data, including that of the backing chain
	Overlay                    // an empty image above the source
	Mirror                     // a new image, which the QEMU of a running guest writes
)

// Verbatim reports whether the copy has the header of the source, and so its snapshots, bitmaps, keys and backing image.
func (m Method) Verbatim() bool { return m == Bytes || m == UsedClusters }

// Source is the image to copy.
type Source struct {
	storage.Volume
	File hostfile.File // zero for a managed volume
	// UUID and Target identify the disk if its guest is running.
	UUID, Target string
	// Untrusted means that the header comes from outside the cluster, so qemu-img must confirm that its disk size is possible.
	Untrusted bool
	// Measure replaces the reading of the image's tables, for a source that is more than one volume or file. It returns an upper
	// bound for the end of a new qcow2 image with its data.
	Measure func(context.Context) (int64, error)
}

func (s Source) isFile() bool { return s.File.Path != "" }

// Wanted is what a command asks of a copy.
type Wanted struct {
	Format string // by default that of the source
	Size   int64  // of the disk in bytes; by default that of the source
	// Thin sizes the volume for the data rather than for the disk. The format must be qcow2.
	Thin bool
	// Linked asks for an overlay.
	Linked bool
	// Flatten allows the backing chain to be merged into the copy.
	Flatten bool
	// Compact prefers a new qcow2 image to the bytes of the source, if that loses nothing.
	Compact bool
	// KeepOptions gives a new thick image the creation options of the source, as a thin or mirrored one always has them.
	// They then do not prevent Compact.
	KeepOptions bool
	// Relocated means that the copy is in another directory, where the relative name of a backing image would be wrong.
	Relocated bool

	// The remaining fields only affect the size.

	// ReadOnly means that no guest will write the copy, so it needs no room to grow.
	ReadOnly bool
	// Bare omits the room for dirty bitmaps from a thick qcow2 image.
	Bare bool
	// Sparse goes by the data of a running guest's image, regardless of how far QEMU has written.
	Sparse bool
	// Unit is what the room for the disk is rounded up to, before that for keys and internal snapshots is added.
	Unit int64
}

// Copy is a planned copy.
type Copy struct {
	Method  Method
	Format  string   // of the image on the destination, also for a Verbatim copy
	Virtual int64    // the size of its disk in bytes
	Options []string // its qcow2 creation options
	Tags    []string // describe it on a volume

	src  Source
	want Wanted
}

// Choose plans a copy, or refuses one that would lose a property of the source. It does no I/O.
func Choose(src Source, want Wanted) (Copy, error) {
	if want.Linked {
		return Decided(src, want, false), src.Check(storage.Clone)
	}
	needsFormat := want.Compact || want.Format != ""
	if needsFormat && src.FormatErr != nil {
		return Copy{}, src.FormatErr
	}
	if err := src.Check(storage.Copy); err != nil {
		return Copy{}, err
	}
	if err := CheckFormat(&want.Format, src.Image.Format); err != nil {
		return Copy{}, err
	}

	loss := Convertible(src.Volume, want.Flatten)
	if want.Format != src.Image.Format {
		return Decided(src, want, true), loss
	}
	if loss == nil && prefersRewrite(src, want) {
		return Decided(src, want, true), nil
	}
	if want.Relocated {
		return Decided(src, want, false), src.Check(storage.Relocate)
	}
	return Decided(src, want, false), nil
}

// prefersRewrite reports whether a new image in the same format is better than the bytes of the source.
func prefersRewrite(src Source, want Wanted) bool {
	if src.Image.Format != storage.Qcow2 {
		return false
	}
	if want.Flatten && len(src.Backing) > 0 {
		return true
	}
	dropsOptions := len(src.Image.Header.Options) > 0 && !want.KeepOptions
	return want.Compact && !dropsOptions
}

// Decided is Choose for a caller that knows whether the image is rewritten, from a stored plan or by rules of its own.
// It refuses nothing.
func Decided(src Source, want Wanted, rewrite bool) Copy {
	c := Copy{
		Method:  methodOf(src, want, rewrite),
		Format:  cmp.Or(want.Format, src.Image.Format),
		Virtual: cmp.Or(want.Size, src.VirtualSize()),
		src:     src,
		want:    want,
	}
	if c.Method == Overlay {
		c.Format = storage.Qcow2
	}
	if c.keepsOptions() {
		c.Options = src.Image.Header.Options
	}
	c.Tags = c.tags()
	return c
}

func methodOf(src Source, want Wanted, rewrite bool) Method {
	switch {
	case want.Linked:
		return Overlay
	case src.UUID != "":
		return Mirror
	case rewrite && want.Flatten && len(src.Backing) > 0:
		return Flatten
	case rewrite:
		return Convert
	case want.Thin && !src.isFile():
		return UsedClusters
	}
	return Bytes
}

func (c Copy) keepsOptions() bool {
	switch c.Method {
	case Overlay:
		return false
	case Convert, Flatten:
		return c.want.Thin || c.want.KeepOptions
	}
	return true
}

// keepsLayout reports whether the copy can take the place of the source: it has the same format and the same backing image.
func (c Copy) keepsLayout() bool {
	if c.Method == Mirror {
		return c.Format == c.src.Image.Format && !c.want.Flatten
	}
	return c.Method.Verbatim()
}

// tags makes the copy of a thin volume thin as well.
func (c Copy) tags() []string {
	var tags []string
	thin := c.want.Thin
	switch {
	case c.Method == Overlay:
		tags = []string{model.TagFormat + storage.Qcow2, model.TagBacking + c.src.ID.LV}
	case c.keepsLayout():
		tags = c.src.ContentTags()
	default:
		image := c.src.Image
		image.Format = c.Format
		tags = image.Tags()
		thin = thin || c.src.Thin()
	}
	if thin {
		return WithThin(tags, c.Virtual)
	}
	return tags
}

// Convertible returns nil if copying only the guest-visible data loses nothing.
func Convertible(src storage.Volume, flatten bool) error {
	if err := src.Check(storage.Convert); err != nil {
		return err
	}
	canFlatten := flatten && Openable(src.Backing)
	if len(src.Backing) == 0 || canFlatten {
		return nil
	}
	const refusal = "%s has the backing image %s; keep its format, or "
	if src.InSnapshots() {
		return api.Errorf(api.KindUnsupported, refusal+"first delete the snapshots of its guest", src.Name(), src.Backing[0].Path)
	}
	return api.Errorf(api.KindUnsupported, refusal+"flatten it first with %s (for a file, %s)",
		src.Name(), src.Backing[0].Path, api.Advise("virtlvm volume flatten %s", src.Name()), api.Advise("virsh blockpull"))
}

// Openable reports whether qemu-img can be given a backing chain: plain images on volumes, and nothing else that a
// header may name.
func Openable(chain []storage.Layer) bool {
	return !slices.ContainsFunc(chain, func(l storage.Layer) bool {
		hasKnownFormat := l.Format == storage.Raw || l.Format == storage.Qcow2
		isPlain := !l.Encrypted() && !l.Sliced && !l.Header.External
		return l.Volume == "" || !hasKnownFormat || !isPlain
	})
}
