package domain

import (
	"cmp"
	"fmt"
	"slices"

	"virtlvm/internal/base/model"
)

// maxChain limits the images in one chain. libvirt has the same limit of 200.
const maxChain = 200

// disk reads a <disk> element.
func (p *parser) disk(x *element) error {
	d := Disk{
		Target:        x.get("target@dev"),
		Device:        cmp.Or(x.get("@device"), "disk"),
		Role:          diskRole(x),
		Cache:         x.get("driver@cache"),
		Transient:     x.first("transient") != nil,
		NoSnapshot:    x.get("@snapshot") == "no",
		Serial:        x.get("serial"),
		StartupPolicy: x.get("source@startupPolicy"),
		Source:        p.source(x, "source", x.get("driver@type")),
		Unknown:       unrecognised(x),
	}
	d.File = storageType(x) == "file" && d.Source.Path != ""
	if err := p.chains(&d, x, x.first("mirror")); err != nil {
		return fmt.Errorf("disk %q: %w", d.Target, err)
	}
	if d.Mirror != nil {
		d.Job = Job{cmp.Or(x.get("mirror@job"), "copy"), d.Target}
	}
	empty := x.first("source") == nil || d.Source.Empty() && listed("file block volume", storageType(x))
	p.out.Drives = append(p.out.Drives, Drive{Target: d.Target, Bus: x.get("target@bus"), Device: d.Device, Empty: empty})
	p.add(d)
	return nil
}

// chains reads the backing chain below top, and the mirror, if any, with its own chain.
func (p *parser) chains(d *Disk, top, mirror *element) (err error) {
	if d.Backing, d.ChainEnd, err = p.backing(top); err != nil || mirror == nil {
		return err
	}
	s := p.source(mirror, "source", cmp.Or(mirror.get("format@type"), mirror.get("@format")))
	s.Path = cmp.Or(s.Path, mirror.get("@file"))
	d.Mirror, d.MirrorReady = &s, mirror.get("@ready") == "yes"
	d.MirrorPivoting = mirror.get("@ready") == "pivot"
	d.MirrorBacking, d.MirrorChainEnd, err = p.backing(mirror)
	return err
}

// diskRole returns the role of a disk. A CD-ROM is always read-only; a floppy is not. QEMU opens the image of a
// transient disk for writing until libvirt adds the overlay, unless shareBacking is set.
func diskRole(x *element) model.Role {
	switch {
	case x.first("readonly") != nil || x.get("@device") == "cdrom", x.get("transient@shareBacking") == "yes":
		return model.RoleReadOnly
	case x.first("shareable") != nil:
		return model.RoleShareable
	}
	return model.RoleWritable
}

func storageType(x *element) string { return cmp.Or(x.get("@type"), "file") }

// source converts the child of owner that locates an image. Network and similar types have no path.
func (p *parser) source(owner *element, child, format string) Source {
	x := owner.first(child)
	s := Source{Format: format, Optional: x.get("@startupPolicy") == "optional"}
	switch storageType(owner) {
	case "file":
		s.Path = x.get("@file")
	case "block":
		s.Path = x.get("@dev")
	case "volume":
		s.Pool, s.Volume = x.get("@pool"), x.get("@volume")
	default:
		if !listed(storageTypes, storageType(owner)) { // a newer type may still refer to a logical volume
			s.Path = cmp.Or(x.get("@dev"), x.get("@file"))
		}
	}
	for _, node := range x.all("privateData/nodenames/nodename") {
		s.written = s.written || slices.Contains(p.written, node.get("@name"))
	}
	for _, slice := range x.all("slices/slice") {
		s.Sliced = s.Sliced || slice.get("@type") == "storage"
	}
	if e := cmp.Or(x.first("encryption"), owner.first("encryption")); e != nil {
		s.Encryption = &Encryption{Format: e.get("@format"), Engine: e.get("@engine")}
		for _, secret := range e.all("secret") {
			s.Encryption.Secrets = append(s.Encryption.Secrets, Secret{UUID: secret.get("@uuid"), Usage: secret.get("@usage")})
		}
	}
	if store := x.first("dataStore"); store != nil {
		data := p.source(store, "source", store.get("format@type"))
		s.Data = &data
	}
	return s
}

// backing flattens the <backingStore> elements below x. An empty one ends the chain; without one, libvirt continues
// by reading image headers.
func (p *parser) backing(x *element) (chain []Source, end bool, err error) {
	for x = x.first("backingStore"); x != nil; x = x.first("backingStore") {
		if len(x.children) == 0 {
			return chain, true, nil
		}
		if len(chain) == maxChain {
			return nil, false, fmt.Errorf("its backing chain has more than %d images", maxChain)
		}
		chain = append(chain, p.source(x, "source", x.get("format@type")))
	}
	return chain, false, nil
}
