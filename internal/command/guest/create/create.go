// Package create implements guest.create, which creates a guest from an image or an installation medium. It plans the disks
// and interfaces; package provision writes the volumes and defines the guest.
package create

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/ingest"
	"virtlvm/internal/command/shared/produce"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/rpc"
)

// defaultSize is the size of an empty system disk, in bytes, unless it is specified.
const defaultSize = 20 << 30

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestCreate, Access: deps.Members,
			Kind: produce.Kind(d, guestCreate{provision.Base{Deps: d}}), Recovery: deps.OnlyCreates,
		},
	}
}

// guestCreate implements guest.create.
type guestCreate struct{ provision.Base }

// Place implements produce.Producer. A path is meaningful only on the host that was asked.
func (guestCreate) Place(context.Context, api.GuestCreateArgs) (string, error) { return "", nil }

func (k guestCreate) Plan(ctx context.Context, a api.GuestCreateArgs) (command.Plan, error) {
	cloudInit, err := provision.PlanSeed(ctx, a.SSHKeys, a.UserData, a.NetworkConfig, a.Addressing)
	if err = cmp.Or(checkCreateArgs(a), err); err != nil {
		return command.Plan{}, err
	}
	if isVolume(a.Image) {
		vg, _, err := deps.SplitName(a.Image)
		if a.VG = cmp.Or(a.VG, vg); err != nil {
			return command.Plan{}, err
		}
	}
	s := provision.Spec{
		Name: a.Name, VG: a.VG, Memory: cmp.Or(a.Memory, provision.DefaultMemory), CPUs: cmp.Or(a.CPUs, 1),
		UEFI: a.UEFI, TPM: a.TPM, HA: a.HA, Start: a.Start,
		CPU: a.CPU, Machine: a.Machine,
	}
	if a.OS == provision.OSWindows { // the requirements of Windows 11
		s.Windows, s.UEFI, s.SecureBoot, s.TPM, s.Memory, s.CPUs = true, true, true, true, cmp.Or(a.Memory, 4<<30), cmp.Or(a.CPUs, 2)
	}
	if s.Tags, err = provision.GuestTags(a.Tags); err != nil {
		return command.Plan{}, err
	}
	d, err := k.NewDraft(ctx, s)
	if err != nil {
		return command.Plan{}, err
	}
	if err := d.AddRoom(s, api.GuestSize{CPUs: a.MaxCPUs, Memory: a.MaxMemory}); err != nil {
		return command.Plan{}, err
	}
	if err := d.SetLimits(a.LimitChange); err != nil {
		return command.Plan{}, err
	}
	d.AddSpareDrive()
	err = addInterfaces(d, a)
	if err == nil && a.SetsAddresses() {
		err = k.planAddresses(ctx, d, cloudInit, a.Addressing)
	}
	if err == nil {
		err = k.addSystemDisk(ctx, d, a)
	}
	for _, medium := range []string{a.CDROM, a.Drivers} {
		if err == nil && medium != "" {
			err = k.addCDROM(ctx, d, medium, a.Bandwidth)
		}
	}
	if err == nil && cloudInit != nil {
		err = k.addSeed(ctx, d, cloudInit)
	}
	if err != nil {
		return command.Plan{}, err
	}
	return k.CompletePlan(ctx, d)
}

// lacksVirtio reports whether the guest's installer would have no driver for a virtio device.
func lacksVirtio(a api.GuestCreateArgs) bool {
	return a.OS == provision.OSWindows && a.Image == "" && a.Drivers == ""
}

func isVolume(source string) bool { return source != "" && !filepath.IsAbs(source) }

func checkCreateArgs(a api.GuestCreateArgs) error {
	switch {
	case a.Image == "" && a.CDROM == "" && !a.PXE:
		return deps.BadRequest("specify the content of the disk with --image, or an installation medium with --cdrom, or --pxe")
	case a.Linked && !isVolume(a.Image):
		return deps.BadRequest("--linked requires a template as --image; " +
			"create one with 'virtlvm volume import FILE VG/LV' and 'virtlvm volume template VG/LV'")
	case !isVolume(a.Image) && strings.EqualFold(filepath.Ext(a.Image), ".iso"):
		return deps.BadRequest("%s is an installation medium; specify it with --cdrom", a.Image)
	case !isVolume(a.Image) && slices.Contains([]string{".ova", ".ovf", ".vmx"}, strings.ToLower(filepath.Ext(a.Image))):
		return deps.BadRequest("%s describes a whole guest; use %s", a.Image, api.Advise("virtlvm guest import %s", a.Image))
	case a.Size != 0 && a.Size < deps.Mebibyte, a.Size > deps.MaxSize:
		return deps.BadRequest("invalid disk size of %s; specify at least 1 MiB, with a unit such as 20G", api.FormatSize(a.Size))
	}
	return cmp.Or(provision.CheckNetworks(a.Networks), deps.CheckBandwidth(a.Bandwidth), provision.CheckOS(a.OS))
}

func addInterfaces(d *provision.Draft, a api.GuestCreateArgs) error {
	networks, model := a.Networks, "virtio"
	if lacksVirtio(a) {
		model = "e1000e"
	}
	if len(networks) == 0 {
		networks = []string{""}
	}
	for _, name := range networks {
		if name == provision.NoNetwork {
			continue
		}
		if err := d.AddInterface(name, api.GuestInterface{Model: model}); err != nil {
			return err
		}
	}
	if all := d.Domain.Devices.Interfaces; a.PXE && len(all) == 0 {
		return deps.BadRequest("--pxe requires a network")
	} else if a.PXE {
		all[0].Boot = &libvirtxml.DomainDeviceBoot{Order: 3}
	}
	return nil
}

func (k guestCreate) addSystemDisk(ctx context.Context, d *provision.Draft, a api.GuestCreateArgs) error {
	target, bus := "vda", "virtio"
	if lacksVirtio(a) {
		target, bus = "sda", "sata"
		d.Warnings = append(d.Warnings,
			"without a second --cdrom with the virtio drivers, the guest has a SATA disk and an emulated network card, which are slower")
	}
	p, err := k.planSystemDisk(ctx, a, k.NewDiskName(ctx, d.VG, d.Name, target), deps.RoundUp(a.Size, deps.Sector))
	if err != nil {
		return err
	}
	if p.Encrypted {
		return deps.Unsupported("%s is encrypted; copy it with %s, and attach it with 'virtlvm guest attach GUEST VG/LV --secret UUID'",
			a.Image, api.Advise("virtlvm volume import %s VG/LV", a.Image))
	}
	p.Bandwidth = a.Bandwidth
	d.AddDisk(provision.Disk{Target: target, Plan: p}, bus).Boot = &libvirtxml.DomainDeviceBoot{Order: 1}
	return nil
}

func (k guestCreate) planSystemDisk(ctx context.Context, a api.GuestCreateArgs, volume string, size int64) (ingest.Plan, error) {
	switch {
	case a.Image == "" && a.OS == provision.OSWindows:
		return k.Ingest().Blank(ctx, volume, cmp.Or(size, 64<<30))
	case a.Image == "":
		return k.Ingest().Blank(ctx, volume, cmp.Or(size, defaultSize))
	case !isVolume(a.Image):
		return k.Ingest().File(ctx, api.ImportArgs{Source: a.Image, Volume: volume, Thin: true}, size)
	}
	template, err := k.Engine.Lookup(ctx, a.Image)
	if err != nil {
		return ingest.Plan{}, err
	}
	return k.Ingest().Template(ctx, template, volume, size, a.Linked)
}

// addCDROM adds a medium. The guest boots from the first as long as its disk is not bootable. A file is copied
// to the shared storage.
func (k guestCreate) addCDROM(ctx context.Context, d *provision.Draft, medium string, bandwidth int64) error {
	const bus = "sata"
	drives, target := d.Domain.Devices.Disks, d.FreeTarget(bus)
	var x *libvirtxml.DomainDisk
	if isVolume(medium) {
		v, err := k.Engine.Lookup(ctx, medium)
		if err != nil {
			return err
		}
		content, err := k.Describe(ctx, v, "", storage.Copy)
		if err == nil {
			err = deps.CheckCurrent(v)
		}
		if err == nil {
			err = k.UnlessRetained(ctx, v, k.Readable(ctx, v, true))
		}
		if err != nil {
			return err
		}
		chain, err := k.Admit(ctx, content.Layers(), 1)
		if err != nil {
			return err
		}
		if use, isWritten := content.Rival(d.UUID, true); isWritten {
			return deps.InUse("%s %s, which could not run beside the new guest; use a copy, or first run %s",
				v.Name(), storage.Describe(use), api.Advise("virtlvm guest detach %s %s", use.Guest, use.Target))
		}
		x = d.AddDrive(target, bus, v.Name(), content.Image.Format)
		x.BackingStore, d.Medium, d.OtherMedium = rpc.BackingStore(chain), deps.VolumeTarget(v, true), d.Medium
	} else {
		p, err := k.Ingest().File(ctx, api.ImportArgs{
			Source: medium, Volume: k.NewDiskName(ctx, d.VG, d.Name, target), ToFormat: deps.FormatRaw, Bandwidth: bandwidth,
		}, 0)
		if err != nil {
			return err
		}
		p.Tags = append(p.Tags, model.TagMedium, model.TagGuest+d.UUID)
		x = d.AddDisk(provision.Disk{Target: target, Plan: p}, bus)
	}
	x.Device, x.ReadOnly = "cdrom", &libvirtxml.DomainDiskReadOnly{}
	if len(drives) == 1 {
		x.Boot = &libvirtxml.DomainDeviceBoot{Order: 2}
	}
	x.Source.StartupPolicy = "optional" // backups omit the medium, and a restored guest must start without it
	return nil
}
