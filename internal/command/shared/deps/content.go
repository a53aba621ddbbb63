package deps

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Describe returns the storage model of a volume, or refuses an operation that would not preserve it.
func (d Deps) Describe(ctx context.Context, v model.Volume, format string, op storage.Operation) (storage.Volume, error) {
	if err := CheckFormat(&format, ""); err != nil {
		return storage.Volume{}, err
	}
	content := d.Engine.Describe(ctx, v, format)
	return content, cmp.Or(content.Check(op), content.CheckLockable(d.Host))
}

// PlanContent decides how an idle volume is copied. It replaces the requested formats of p with those that qemu-img
// is given, where raw to raw means without a conversion, and sets the tags of the copy. dir is the directory of the copy.
func PlanContent(p *CopyPlan, src storage.Volume, dir string) error {
	rewrite := p.Format != "" || p.ToFormat != ""
	if rewrite && src.FormatErr != nil {
		return src.FormatErr
	}
	if err := src.Check(storage.Copy); err != nil {
		return err
	}
	if err := CheckFormat(&p.ToFormat, src.Image.Format); err != nil {
		return err
	}
	p.Format = src.Image.Format
	p.KeepsImage = false
	refused := Convertible(src, p.Flatten)
	// Rewriting a qcow2 image compacts or flattens it, but keeps nothing except the guest's data.
	rewrite = rewrite && len(src.Image.Header.Options) == 0 || p.Flatten && len(src.Backing) > 0
	if p.Format != p.ToFormat || p.Format == FormatQcow2 && rewrite && refused == nil {
		p.Tags = storage.Layer{Image: api.Image{Format: p.ToFormat}}.Tags()
		if src.Thin() {
			p.Tags = WithThin(p.Tags, src.VirtualSize())
		}
		return refused
	}
	p.Format, p.ToFormat, p.Tags = FormatRaw, FormatRaw, src.ContentTags()
	p.KeepsImage = src.Image.Format == FormatQcow2
	if dir != Device(src.VG) {
		return src.Check(storage.Relocate)
	}
	return nil
}

// DescribeSource is planContent for a volume that has not been described yet. An explicit raw-to-raw request copies
// the bytes, whatever they are.
func (d Deps) DescribeSource(ctx context.Context, p *CopyPlan, src model.Volume, dir string) (storage.Volume, error) {
	if p.Format == FormatRaw && cmp.Or(p.ToFormat, FormatRaw) == FormatRaw {
		content := d.Engine.Describe(ctx, src, "")
		p.ToFormat, p.Tags = FormatRaw, content.ContentTags()
		return content, content.CheckLockable(d.Host)
	}
	content, err := d.Describe(ctx, src, p.Format, 0)
	if err != nil {
		return content, err
	}
	return content, PlanContent(p, content, dir)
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
	remedy := "flatten it first with " + api.Advise("virtlvm volume flatten %s", src.Name()) + " (for a file, 'virsh blockpull')"
	if src.InSnapshots() {
		remedy = "first delete the snapshots of its guest"
	}
	return Unsupported("%s has the backing image %s; keep its format, or %s", src.Name(), src.Backing[0].Path, remedy)
}

// Openable reports whether qemu-img can be given a backing chain: plain images on volumes, and nothing else that a
// header may name.
func Openable(chain []storage.Layer) bool {
	return !slices.ContainsFunc(chain, func(l storage.Layer) bool {
		return l.Volume == "" || l.Encrypted() || l.Sliced || l.Header.External || l.Format != FormatRaw && l.Format != FormatQcow2
	})
}

// AcquireLayers acquires the volumes of a backing chain in shared mode. One that is not managed, such as the host's
// own, is refused.
func (d Deps) AcquireLayers(ctx context.Context, w activation.Work, chain []storage.Layer) error {
	for _, l := range chain {
		if l.Volume == "" {
			continue
		}
		if _, err := d.Engine.Acquire(ctx, w, l.Volume, model.RoleBacking); err != nil {
			return api.Errorf(api.KindOf(err), "backing image %s: %v", l.Volume, err)
		}
	}
	return nil
}

// OpenSource repeats the checks of a conversion now that the command holds the source, and acquires the backing
// chain if it is to be flattened. It returns the number of bytes to copy and the space that the copy needs.
func (d Deps) OpenSource(ctx context.Context, w activation.Work, p *CopyPlan, src model.Volume) (virtual, need int64, err error) {
	if p.Bytewise() && IsThin(p.Tags) && !src.Thin() && !p.CreatesDestination() {
		end := d.Sizer().ImageEnd(ctx, src)
		p.Chain = Head(src.Name(), end)
		return end, end, nil
	}
	if p.Bytewise() {
		return src.Size, src.Size, nil
	}
	content := d.Engine.Describe(ctx, src, p.Format)
	if err := Convertible(content, p.Flatten); err != nil {
		return 0, 0, err
	}
	if err := d.AcquireLayers(ctx, w, content.Backing); err != nil {
		return 0, 0, err
	}
	if content.Image.Header.Backing != "" || len(content.Backing) > 0 {
		p.Chain = qemuimg.ChainName(content.Image, content.Backing)
	}
	if virtual = content.VirtualSize(); p.ToFormat == FormatRaw {
		return virtual, virtual, nil
	}
	if IsThin(p.Tags) && !filepath.IsAbs(p.Destination) {
		p.Options = content.Image.Header.Options
		need, err = d.Sizer().ThinCopySize(ctx, VGOf(p.Destination), ThinSource{Volume: content, Flatten: true})
		return virtual, need, err
	}
	need, err = d.Images.Measure(ctx, virtual)
	return virtual, need, err
}

// CreateTarget creates the empty image that QEMU will copy a running disk into, with the disk's encryption and
// creation options. With shallow it also gets the disk's backing image. A raw target must exist already.
func (d Deps) CreateTarget(ctx context.Context, src storage.Volume, path, format string, shallow bool) error {
	header := storage.LUKS
	if format == FormatQcow2 {
		header = FormatQcow2
		spec := qemuimg.ImageSpec{Size: src.VirtualSize(), Encrypted: src.Image.Encrypted(), Options: src.Image.Header.Options}
		if shallow && len(src.Backing) > 0 {
			below := src.Backing[0]
			spec.Backing, spec.BackingFormat = cmp.Or(below.Path, src.Image.Header.Backing), below.Format
			if below.Format == FormatRaw && below.Encrypted() {
				spec.BackingFormat = storage.LUKS
			}
		}
		if err := d.Images.Create(ctx, path, spec); err != nil {
			return err
		}
	}
	if !src.Image.Encrypted() {
		return nil
	}
	if strings.HasPrefix(path, "/dev/") {
		path = d.Resolver.Root + path
	}
	if err := storage.CopyKeys(ctx, d.Resolver.Root+src.Image.Path, path, header); err != nil {
		return api.Errorf(api.KindInternal, "cannot copy the encryption header of %s: %v", src.Name(), err)
	}
	return nil
}

// RunningUse finds the disk by which a running guest uses a volume.
func RunningUse(v storage.Volume, guest string) (api.VolumeUse, error) {
	for _, u := range v.Uses {
		if u.Running && u.Guest == guest && u.Part == api.PartDisk {
			return u, nil
		}
	}
	return api.VolumeUse{}, cmp.Or(v.Incomplete, Unsupported("%s is not the top image of a disk of the running guest %s", v.Name(), guest))
}

// StoredBacking returns the backing image that the qcow2 header of a volume names, or "".
func (d Deps) StoredBacking(ctx context.Context, v model.Volume) (string, error) {
	start, err := d.Sizer().Reader(ctx, v)(storage.Range{Length: min(v.Size, 2*Mebibyte)})
	if err != nil {
		return "", err
	}
	h, err := storage.ParseHeader(start, FormatQcow2)
	return h.Backing, err
}
