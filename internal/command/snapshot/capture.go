package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/rpc"
)

// captureDisks makes every writable disk that is not excluded an active layer of the tree, and returns these layers by
// target, and a definition. It refuses a guest that writes storage which a snapshot would miss.
func (k base) captureDisks(ctx context.Context, guest *subject) (disks map[string]string, definition []byte, err error) {
	excluded := k.excluded(guest)
	for _, disk := range writable(guest.dom) {
		if slices.Contains(excluded, disk.Target) {
			continue
		}
		if err := k.captureDisk(ctx, guest, disk); err != nil {
			return nil, nil, err
		}
	}
	disks = maps.Clone(guest.Active)
	for _, target := range excluded {
		delete(disks, target)
	}

	definition, required, err := k.captureDefinition(ctx, guest)
	if err != nil {
		return nil, nil, err
	}

	for _, target := range required {
		if disks[target] == "" && !slices.Contains(excluded, target) {
			return nil, nil, refuse.Unsupported("disk %s of guest %s is not on a managed volume; "+
				"move it to one with %s, detach it, or mark it snapshot='no'",
				target, guest.Guest, api.Advise("virtlvm guest move %s --disk %s --to-vg VG", guest.Guest, target))
		}
	}
	if len(disks) == 0 {
		return nil, nil, refuse.BadRequest("guest %s has no writable disk on a managed volume that is not marked snapshot='no'; "+
			"attach one, or remove that attribute with %s", guest.Guest, api.Advise("virsh edit %s", guest.Guest))
	}
	if err := k.checkDevices(guest.dom); err != nil {
		return nil, nil, err
	}
	return disks, definition, nil
}

// captureDisk checks a disk and records its chain in the tree. It skips a disk that is not on a managed volume.
func (k base) captureDisk(ctx context.Context, guest *subject, disk domain.Disk) error {
	volume, managed, err := k.GuestDisks().VolumeOf(ctx, guest.dom, disk)
	if err != nil || !managed {
		return err
	}

	// Chain returns at least the top image, even with an error, which Check then reports.
	images, headerErr := k.Engine.Chain(ctx, disk)
	content := storage.Volume{Volume: volume, Image: images[0], Backing: images[1:], HeaderErr: headerErr}
	if err := managedlv.CheckCurrent(volume); err != nil {
		return err
	}
	if err := content.Check(storage.Copy); err != nil {
		return err
	}
	if problem := obstacle(guest.UUID, disk, content); problem.Message != "" {
		return refuse.Unsupported("disk %s (%s) of guest %s %s", disk.Target, volume.Name(), guest.Guest, problem)
	}
	if len(images) >= chain.MaxDepth {
		return refuse.BadRequest("disk %s of guest %s has reached the maximum chain depth of %d images; delete one of those that %s shows",
			disk.Target, guest.Guest, chain.MaxDepth, api.Advise("virtlvm snapshot list %s", guest.Guest))
	}
	if err := k.checkDepth(ctx, guest, disk.Target, len(images)+1); err != nil {
		return err
	}

	layers, err := k.layersOf(ctx, disk)
	if err != nil {
		return err
	}
	guest.Observe(disk.Target, layers)
	return nil
}

// checkDepth refuses to give a disk a chain with a number of images, unless all hosts can run it.
func (k base) checkDepth(ctx context.Context, guest *subject, target string, images int) error {
	remedy := api.Textf("delete one of the snapshots that %s shows", api.Advise("virtlvm snapshot list %s", guest.Guest))
	return deps.DepthsOf(k.Deps).Check(ctx, fmt.Sprintf("disk %s of guest %s", target, guest.Guest), images, remedy)
}

// obstacle says why a disk of the guest with a UUID cannot become a backing image. It is empty if the disk can.
func obstacle(uuid string, disk domain.Disk, content storage.Volume) api.Text {
	owner, owned := content.HasTagOf(model.TagLayer)
	isPlainVolume := content.SegType == "linear" || content.SegType == "striped"
	undeclarable := func(layer storage.Layer) bool { return !declarable(layer.Image) }

	switch {
	case disk.Device == "lun":
		return api.Textf("is a SCSI passthrough device; declare it with device='disk'")
	case len(disk.Unknown) > 0:
		return api.Textf("has %s, which virtlvm does not recognise; remove that from the definition", strings.Join(disk.Unknown, ", "))
	case content.Template():
		return api.Textf("is a template; clone the guest with --linked instead")
	case owned && owner != uuid:
		return api.Textf("belongs to the snapshots of guest %s; delete those first", owner)
	case !isPlainVolume || content.Origin != "":
		return api.Textf("is of a type that LVM cannot lock in shared mode; move it with %s",
			api.Advise("virtlvm volume move %s --to-vg VG", content.Name()))
	case content.Image.Header.Snapshots > 0:
		return api.Textf("has internal snapshots; delete them with %s first", api.Advise("virsh snapshot-delete"))
	case content.Image.Encrypted() && content.Image.Encryption.Format == "":
		return api.Textf("is encrypted, but has no <encryption> element; add it with %s", api.Advise("virsh edit"))
	case slices.ContainsFunc(content.Backing, undeclarable):
		return api.Textf("has a backing image on the network, in a slice or with a data file; flatten it with %s first",
			api.Advise("virsh blockpull"))
	}
	return api.Text{}
}

// checkDevices refuses persistent state that is neither a disk nor in a file that lookup.Host.State reads.
func (k base) checkDevices(dom *domain.Domain) error {
	stateDevices := []string{gueststate.NVRAM, gueststate.TPM, "varstore", "nvdimm"}
	files := gueststate.Locations(dom, k.Resolver)

	for _, disk := range dom.Disks {
		writesState := disk.Role == model.RoleWritable && slices.Contains(stateDevices, disk.Device)
		captured := slices.ContainsFunc(files, func(file gueststate.Location) bool { return file.Name == disk.Device && !file.Implicit })
		if writesState && !captured {
			return refuse.Unsupported("a snapshot of guest %s cannot include its %s in %s; "+
				"only disks, and NVRAM and TPM state in files, are supported", dom.Name, disk.Device, disk.Source)
		}
	}
	return nil
}

// captureDefinition returns the definition for a snapshot, and the targets of the disks that the snapshot must include. A disk
// that only the definition has is not among them, so a revert leaves it as it is.
func (k base) captureDefinition(ctx context.Context, guest *subject) (definition []byte, required []string, err error) {
	definition, inUse, err := k.readDefinitions(ctx, guest)
	if err != nil {
		return nil, nil, err
	}

	defined, err := domainedit.WritableDisks(definition)
	if err != nil {
		return nil, nil, err
	}
	written, err := domainedit.WritableDisks(inUse)
	if err != nil {
		return nil, nil, err
	}
	required = slices.DeleteFunc(defined, func(target string) bool { return !slices.Contains(written, target) })
	return definition, required, nil
}

// readDefinitions returns the XML for a snapshot, and the XML that is in effect. They differ only for a guest that is both
// running and defined.
func (k base) readDefinitions(ctx context.Context, guest *subject) (captured, inUse []byte, err error) {
	defined, err := k.Local().Defined(guest.Guest)
	if err != nil {
		return nil, nil, err
	}
	if defined == nil { // a transient guest
		live, err := k.Virt.Migratable(ctx, guest.UUID, rpc.InGuest)
		return live, live, err
	}

	persistent, err := k.Local().Document(defined.Name)
	if err != nil {
		return nil, nil, err
	}
	if !guest.running {
		return persistent, persistent, nil
	}

	live, err := k.Virt.Migratable(ctx, guest.UUID, rpc.InGuest)
	if err != nil {
		return nil, nil, err
	}
	captured, err = domainedit.Captured(persistent, live)
	return captured, live, err
}

// declarable reports whether domainedit.WithChains can describe an image.
func declarable(image api.Image) bool {
	return image.Path != "" && !image.Sliced && image.DataFile == ""
}
