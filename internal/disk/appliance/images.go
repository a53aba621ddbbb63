package appliance

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// inspect sets the image of each disk.
func (s *reading) inspect(ctx context.Context, find func(name string) (hostfile.File, error)) error {
	files := 0
	for i, d := range s.Disks {
		if d.Blank() {
			continue
		}
		f, err := find(d.ref.name)
		if err == nil && d.ref.gzip {
			s.Disks[i].Packed, err = imagefile.Image{File: f, Format: d.ref.format}, s.checkPacked(ctx, f, d)
		} else if err == nil {
			err = s.inspectChain(ctx, f, &s.Disks[i])
		}
		if err != nil {
			return err
		}
		files += len(s.Disks[i].Image.Files()) + len(s.Disks[i].Backing)
		if err := atMost(files, maxFiles, "disk files"); err != nil {
			return invalid("%s %v", s.Descriptor.Name(), err)
		}
	}
	s.inspectVariables(ctx, find)
	return nil
}

// inspectChain sets the images of a disk whose top image is a file.
func (s *reading) inspectChain(ctx context.Context, f hostfile.File, d *Disk) (err error) {
	d.Image, err = s.inspectImage(ctx, f, *d)
	if err != nil {
		return err
	}
	d.Layout.LogicalSector = cmp.Or(d.Layout.LogicalSector, d.Image.LogicalSector)
	d.Layout.PhysicalSector = cmp.Or(d.Layout.PhysicalSector, d.Image.PhysicalSector)
	if err := d.Layout.check(); err != nil {
		return invalid("%s states %v; correct it", f.Name(), err)
	}
	return s.addBacking(ctx, d)
}

func (s *reading) inspectImage(ctx context.Context, f hostfile.File, disk Disk) (d imagefile.Description, err error) {
	ref := disk.ref
	switch {
	case f.Size < ref.size:
		return d, invalid("%s is truncated: it has %d bytes, but the descriptor states %d; copy it again from its origin", f.Name(), f.Size, ref.size)
	case ref.format != "" && !imagefile.Supported(ref.format):
		return d, invalid("%s is in the unsupported format %s; convert it with 'qemu-img convert', and correct the descriptor", f.Name(), printable(ref.format))
	}
	d, err = imagefile.Inspect(ctx, s.Files, f, ref.format, func(role, name string) (hostfile.File, error) {
		if f.IsMember() || !strings.HasPrefix(f.Path, strings.TrimSuffix(s.dir.path, "/")+"/") {
			return hostfile.File{}, invalid("%s names the %s %q; make the image self-contained with 'qemu-img convert'", f.Name(), role, name)
		}
		return s.dir.open(f, name)
	})
	d.File.Untrusted = true
	switch {
	case err != nil:
		return d, err
	case d.Content != d.Format && d.Content == imagefile.FormatByName(cmp.Or(f.Member.Name, f.Path)):
		return d, invalid("%s is a %s image, but %s declares it as raw; correct that", f.Name(), d.Content, s.Descriptor.Name())
	case d.Format == storage.Raw && f.Size < disk.Capacity:
		return d, invalid("%s is truncated: it has %d bytes, but its disk has %d; copy it again from its origin", f.Name(), f.Size, disk.Capacity)
	case d.Header.Backing == "", ref.isVolume && d.Format == storage.Qcow2:
		return d, nil
	case d.Format == imagefile.VMDK:
		return d, invalid("%s is a snapshot or linked clone of %q; delete the snapshots in VMware, or export the guest as an OVF", f.Name(), d.Header.Backing)
	}
	return d, notSelfContained(d)
}

func notSelfContained(d imagefile.Description) error {
	return invalid("%s names the backing file %q; make the image self-contained with 'qemu-img convert'", d.File.Name(), d.Header.Backing)
}
