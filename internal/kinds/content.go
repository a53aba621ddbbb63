package kinds

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/activation"
	"virtlvm/internal/api"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// describe returns the storage model of a volume, or refuses an operation that would not preserve it.
func (d Deps) describe(ctx context.Context, v model.Volume, format string, op storage.Operation) (storage.Volume, error) {
	if err := checkFormat(&format, ""); err != nil {
		return storage.Volume{}, err
	}
	content := d.Engine.Describe(ctx, v, format)
	return content, content.Check(op)
}

// planContent decides how an idle volume is copied. It replaces the requested formats of p with those that qemu-img
// is given, where raw to raw means byte for byte, and sets the tags of the copy. dir is the directory of the copy.
func planContent(p *copyPlan, src storage.Volume, dir string) error {
	rewrite := p.Format != "" || p.ToFormat != ""
	if rewrite && src.FormatErr != nil {
		return src.FormatErr
	}
	if err := cmp.Or(src.Check(storage.Copy), checkFormat(&p.ToFormat, src.Image.Format)); err != nil {
		return err
	}
	p.Format = src.Image.Format
	refused := convertible(src, p.Flatten)
	// Rewriting a qcow2 image compacts or flattens it, but keeps nothing except the guest's data.
	rewrite = rewrite && len(src.Image.Header.Options) == 0 || p.Flatten && len(src.Backing) > 0
	if p.Format != p.ToFormat || p.Format == formatQcow2 && rewrite && refused == nil {
		p.Tags = storage.Layer{Image: api.Image{Format: p.ToFormat}}.Tags()
		return refused
	}
	p.Format, p.ToFormat, p.Tags = formatRaw, formatRaw, src.ContentTags()
	if dir != device(src.VG) {
		return src.Check(storage.Relocate)
	}
	return nil
}

// describeSource is planContent for a volume that has not been described yet. An explicit raw-to-raw request copies
// the bytes, whatever they are.
func (d Deps) describeSource(ctx context.Context, p *copyPlan, src model.Volume, dir string) (storage.Volume, error) {
	if p.Format == formatRaw && cmp.Or(p.ToFormat, formatRaw) == formatRaw {
		content := d.Engine.Describe(ctx, src, "")
		p.ToFormat, p.Tags = formatRaw, content.ContentTags()
		return content, nil
	}
	content, err := d.describe(ctx, src, p.Format, 0)
	if err != nil {
		return content, err
	}
	return content, planContent(p, content, dir)
}

// convertible returns nil if copying only the guest-visible data loses nothing.
func convertible(src storage.Volume, flatten bool) error {
	if err := src.Check(storage.Convert); err != nil {
		return err
	}
	if len(src.Backing) > 0 && (!flatten || !openable(src.Backing)) {
		return unsupported("%s has the backing image %s; keep its format, or flatten it first with 'virsh blockpull'", src.Name(), src.Backing[0].Path)
	}
	return nil
}

// openable reports whether qemu-img can be given a backing chain: plain images on volumes, and nothing else that a
// header may name.
func openable(chain []storage.Layer) bool {
	return !slices.ContainsFunc(chain, func(l storage.Layer) bool {
		return l.Volume == "" || l.Encrypted() || l.Sliced || l.Header.External || l.Format != formatRaw && l.Format != formatQcow2
	})
}

// takeLayers acquires the volumes of a backing chain in shared mode. One that is not managed, such as the host's
// own, is refused.
func (d Deps) takeLayers(ctx context.Context, w activation.Work, chain []storage.Layer) error {
	for _, l := range chain {
		if l.Volume == "" {
			continue
		}
		if _, err := d.Engine.Take(ctx, w, l.Volume, model.RoleBacking); err != nil {
			return api.NewError(api.KindOf(err), fmt.Sprintf("backing image %s: %v", l.Volume, err))
		}
	}
	return nil
}

// openSource repeats the checks of a conversion now that the command holds the source, and acquires the backing
// chain if it is to be flattened. It returns the number of bytes to copy and the space that the copy needs.
func (d Deps) openSource(ctx context.Context, w activation.Work, p *copyPlan, src model.Volume) (virtual, need int64, err error) {
	if p.bytewise() {
		return src.Size, src.Size, nil
	}
	content := d.Engine.Describe(ctx, src, p.Format)
	if err := convertible(content, p.Flatten); err != nil {
		return 0, 0, err
	}
	if err := d.takeLayers(ctx, w, content.Backing); err != nil {
		return 0, 0, err
	}
	if content.Image.Header.Backing != "" || len(content.Backing) > 0 {
		p.chain = chainName(content.Image, content.Backing)
	}
	if virtual = content.VirtualSize(); p.ToFormat == formatRaw {
		return virtual, virtual, nil
	}
	need, err = d.Images.Measure(ctx, virtual)
	return virtual, need, err
}

// createTarget creates the empty image that QEMU will copy a running disk into, with the disk's encryption and
// creation options. With shallow it also gets the disk's backing image. A raw target must exist already.
func (d Deps) createTarget(ctx context.Context, src storage.Volume, path, format string, shallow bool) error {
	header := storage.LUKS
	if format == formatQcow2 {
		header = formatQcow2
		spec := ImageSpec{Size: src.VirtualSize(), Encrypted: src.Image.Encrypted(), Options: src.Image.Header.Options}
		if shallow && len(src.Backing) > 0 {
			below := src.Backing[0]
			spec.Backing, spec.BackingFormat = cmp.Or(below.Path, src.Image.Header.Backing), below.Format
			if below.Format == formatRaw && below.Encrypted() {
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
		return api.NewError(api.KindInternal, fmt.Sprintf("cannot copy the encryption header of %s: %v", src.Name(), err))
	}
	return nil
}

// keySpace is the space to allow for the LUKS header of a qcow2 image: QEMU's largest, in whole clusters.
func keySpace(image storage.Layer) int64 {
	if image.Encrypted() {
		return 2*mebibyte + headroom
	}
	return 0
}

// runningUse finds the disk by which a running guest uses a volume.
func runningUse(v storage.Volume, guest string) (api.VolumeUse, error) {
	for _, u := range v.Uses {
		if u.Running && u.Guest == guest && u.Part == api.PartDisk {
			return u, nil
		}
	}
	return api.VolumeUse{}, cmp.Or(v.Incomplete, unsupported("%s is not the top image of a disk of the running guest %s", v.Name(), guest))
}

// unreplaced returns nil if a name still belongs to the volume that the command was planned for.
func unreplaced(v model.Volume, planned model.VolumeID) error {
	if v.ID != planned {
		return inUse("%s is another volume now than when it was asked for", v.Name())
	}
	return nil
}
