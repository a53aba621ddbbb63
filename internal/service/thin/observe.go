package thin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// image is a layer on a held volume.
type image struct {
	gauge
	volume model.Volume
	disk   string
	free   int64          // in the VG; read once, and reduced by the extensions of this volume
	known  bool           // the gauge is initialised
	stats  rpc.Allocation // zero if libvirt did not report the image in the last check
	failed error          // of the last extension, while one is needed
}

func refersTo(ref domain.Ref, v model.Volume) bool {
	return ref.String() == v.Name() || ref.DMUUID == v.ID.DMUUID()
}

// track matches the layers with the held volumes. It reports whether a layer is on a volume that may yet be adopted.
func (g *guest) track() (unheld bool) {
	held, before := g.Volumes.Writable(), g.images
	g.images = nil
	for _, l := range g.layers {
		ref, isLV, _ := g.Resolve(l.source) //nolint:errcheck // the engine reports unresolvable disks
		i := slices.IndexFunc(held, func(v model.Volume) bool { return refersTo(ref, v) })
		if i < 0 {
			unheld = unheld || isLV
			continue
		}
		im := cmp.Or(find(before, ref), &image{})
		im.volume, im.disk, im.jobTarget = held[i], l.disk, l.jobTarget
		im.expected = 0
		// An interim copy is created with room for the data, which can be far less than the source image.
		//nolint:errcheck // the engine reports unresolvable disks
		if top, _, _ := g.Resolve(domain.Source{Path: l.mirrorOf}); find(before, top) != nil && !im.volume.Interim() {
			im.expected = find(before, top).end
		}
		g.images = append(g.images, im)
	}
	return unheld
}

func find(images []*image, ref domain.Ref) *image {
	for _, im := range images {
		if refersTo(ref, im.volume) {
			return im
		}
	}
	return nil
}

// imageAt returns the image at a path that libvirt reported, or nil.
func (g *guest) imageAt(path string) *image {
	ref, _, _ := g.Resolve(domain.Source{Path: path}) //nolint:errcheck // the engine reports unresolvable disks
	return find(g.images, ref)
}

// observe updates the gauges as far as possible.
func (g *guest) observe(ctx context.Context) (err error) {
	for _, im := range g.images {
		im.stats = rpc.Allocation{}
		err = errors.Join(err, g.inspect(ctx, im))
	}
	all, failed := g.Libvirt.Allocations(ctx, g.UUID)
	for _, a := range all {
		if im := g.imageAt(a.Path); im != nil {
			im.stats = a
		}
	}
	for _, im := range g.images {
		if im.stats.Node != "" {
			im.record(time.Now(), im.stats.End)
		} else if ctx.Err() == nil {
			g.readEnd(ctx, im)
		}
	}
	return errors.Join(err, failed)
}

// inspect reads the sizes of an image, which a resize or an internal snapshot can change at any time.
func (g *guest) inspect(ctx context.Context, im *image) error {
	size, err := g.Volumes.Size(im.volume)
	if err != nil {
		return err
	}
	h, err := g.Header(ctx, im.volume)
	if err != nil {
		return err
	}
	im.size = size
	im.describe(h)
	if !im.known {
		g.readEnd(ctx, im) // QEMU reports only its own writes
		if im.free, err = g.freeSpace(ctx, im); err != nil {
			return err
		}
		im.known, im.memory = true, g.memory()
	}
	im.step = g.Policy().Headroom(im.virtual, im.free)
	g.readFree(im)
	return nil
}

// freeSpace returns the free space of the VG, which scales the step. It avoids running LVM, which would delay the
// first threshold, if the volume has room for the unscaled step.
func (g *guest) freeSpace(ctx context.Context, im *image) (int64, error) {
	const ample = 1 << 60
	if im.step = g.Policy().Headroom(im.virtual, ample); im.end <= im.size-im.step {
		return ample, nil
	}
	v, err := g.Volumes.Describe(context.WithoutCancel(ctx), im.volume)
	return v.VGFree, err
}

// readEnd reads the end of an image from its reference counts. They lag behind QEMU, and lazy ones are unreadable.
func (g *guest) readEnd(ctx context.Context, im *image) {
	u, _ := g.Usage(ctx, im.volume) //nolint:errcheck // lazy reference counts are unreadable
	im.record(time.Now(), u.End)
}
