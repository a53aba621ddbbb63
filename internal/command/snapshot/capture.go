package snapshot

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/rpc"
)

// captureDisks makes every writable disk that is not excluded an active layer of the tree, and returns these layers by
// target, and a definition. It refuses a guest that writes storage which a snapshot would miss.
func (k base) captureDisks(ctx context.Context, s *subject) (disks map[string]string, definition []byte, err error) {
	excluded := k.excluded(s)
	for _, d := range slices.DeleteFunc(writable(s.dom), func(d domain.Disk) bool { return slices.Contains(excluded, d.Target) }) {
		if err := k.captureDisk(ctx, s, d); err != nil {
			return nil, nil, err
		}
	}
	disks = maps.Clone(s.Active)
	maps.DeleteFunc(disks, func(target, _ string) bool { return slices.Contains(excluded, target) })
	definition, targets, err := k.captureDefinition(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	for _, target := range targets {
		if disks[target] == "" && !slices.Contains(excluded, target) {
			return nil, nil, deps.Unsupported("disk %s of guest %s is not on a managed volume; move it to one with 'virtlvm guest move %[2]s --to-vg VG', detach it, or mark it snapshot='no'", target, s.Guest)
		}
	}
	if len(disks) == 0 {
		return nil, nil, deps.BadRequest("guest %s has no writable disk on a managed volume that is not marked snapshot='no'; "+
			"attach one, or remove that attribute with 'virsh edit %[1]s'", s.Guest)
	}
	return disks, definition, k.checkDevices(s.dom)
}

func (k base) captureDisk(ctx context.Context, s *subject, d domain.Disk) error {
	v, managed, err := k.VolumeOf(ctx, s.dom, d)
	if !managed {
		return err
	}
	content := storage.Volume{Volume: v}
	images, err := k.Engine.Chain(ctx, d)
	content.Image, content.Backing, content.HeaderErr = images[0], images[1:], err
	if err := cmp.Or(deps.CheckCurrent(v), content.Check(storage.Copy)); err != nil {
		return err
	}
	if problem := obstacle(s.UUID, d, content); problem != "" {
		return deps.Unsupported("disk %s (%s) of guest %s %s", d.Target, v.Name(), s.Guest, problem)
	}
	if len(images) >= chain.MaxDepth {
		return deps.BadRequest("disk %s of guest %s has reached the maximum chain depth of %d images; delete a snapshot with 'virtlvm snapshot delete'", d.Target, s.Guest, chain.MaxDepth)
	}
	layers, err := k.layersOf(ctx, d)
	if err == nil {
		s.Observe(d.Target, layers)
	}
	return err
}

// obstacle says why a disk cannot become a backing image, or returns "".
func obstacle(uuid string, d domain.Disk, v storage.Volume) string {
	owner, owned := v.HasTagOf(model.TagLayer)
	switch {
	case d.Device == "lun":
		return "is a SCSI passthrough device; declare it with device='disk'"
	case len(d.Unknown) > 0:
		return "has " + strings.Join(d.Unknown, ", ") + ", which virtlvm does not recognise; remove that from the definition"
	case v.Template():
		return "is a template; use 'virtlvm guest clone --linked' instead"
	case owned && owner != uuid:
		return "belongs to the snapshots of guest " + owner + "; delete those first"
	case v.SegType != "linear" && v.SegType != "striped" || v.Origin != "":
		return "is of a type that LVM cannot lock in shared mode; move it with 'virtlvm volume move'"
	case v.Image.Header.Snapshots > 0:
		return "has internal snapshots; delete them with 'virsh snapshot-delete' first"
	case v.Image.Encrypted() && v.Image.Encryption.Format == "":
		return "is encrypted, but has no <encryption> element; add it with 'virsh edit'"
	case slices.ContainsFunc(v.Backing, func(l storage.Layer) bool { return !declarable(l.Image) }):
		return "has a backing image on the network, in a slice or with a data file; flatten it with 'virsh blockpull' first"
	}
	return ""
}

// checkDevices refuses persistent state that is neither a disk nor in a file that lookup.Host.State reads.
func (k base) checkDevices(dom *domain.Domain) error {
	files := gueststate.Locations(dom, k.Resolver)
	for _, d := range dom.Disks {
		captured := slices.ContainsFunc(files, func(l gueststate.Location) bool { return l.Name == d.Device && !l.Implicit })
		if !captured && d.Role == model.RoleWritable && slices.Contains([]string{gueststate.NVRAM, gueststate.TPM, "varstore", "nvdimm"}, d.Device) {
			return deps.Unsupported("a snapshot of guest %s cannot include its %s in %s; only disks, and NVRAM and TPM state in files, are supported", dom.Name, d.Device, d.Source)
		}
	}
	return nil
}

// captureDefinition returns the definition for a snapshot, and the targets of the disks that the snapshot must include. A disk
// that only the definition has is not among them, so a revert leaves it as it is.
func (k base) captureDefinition(ctx context.Context, s *subject) (definition []byte, targets []string, _ error) {
	defined, err := k.Local().Defined(s.Guest)
	if defined != nil && err == nil {
		definition, err = k.Local().Document(defined.Name)
	}
	used := definition
	if err == nil && (s.running || defined == nil) {
		if used, err = k.Virt.Migratable(ctx, s.UUID, rpc.InGuest); defined == nil {
			definition = used
		} else if err == nil {
			definition, err = derive.Captured(definition, used)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	targets, err = derive.WritableDisks(definition)
	written, failed := derive.WritableDisks(used)
	return definition, slices.DeleteFunc(targets, func(target string) bool { return !slices.Contains(written, target) }), cmp.Or(err, failed)
}

// declarable reports whether derive.WithChains can describe an image.
func declarable(i api.Image) bool { return i.Path != "" && !i.Sliced && i.DataFile == "" }
