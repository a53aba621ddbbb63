package provision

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
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/rpc"
)

// Defaults of guest.create, in bytes.
const (
	defaultMemory = 1 << 30
	defaultSize   = 20 << 30
)

// guestCreate implements guest.create.
type guestCreate struct{ base }

// Place implements produce.Producer. A path is meaningful only on the host that was asked.
func (guestCreate) Place(context.Context, api.GuestCreateArgs) (string, error) { return "", nil }

func (k guestCreate) Plan(ctx context.Context, a api.GuestCreateArgs) (command.Plan, error) {
	cloudInit, err := planSeed(ctx, a)
	if err = cmp.Or(checkCreateArgs(a), err); err != nil {
		return command.Plan{}, err
	}
	if isVolume(a.Image) {
		vg, _, err := deps.SplitName(a.Image)
		if a.VG = cmp.Or(a.VG, vg); err != nil {
			return command.Plan{}, err
		}
	}
	s := spec{
		name: a.Name, vg: a.VG, memory: cmp.Or(a.Memory, defaultMemory), cpus: cmp.Or(a.CPUs, 1), uefi: a.UEFI, tpm: a.TPM, ha: a.HA, start: a.Start,
		cpu: a.CPU, machine: a.Machine,
	}
	if a.OS == osWindows { // the requirements of Windows 11
		s.windows, s.uefi, s.secureBoot, s.tpm, s.memory, s.cpus = true, true, true, true, cmp.Or(a.Memory, 4<<30), cmp.Or(a.CPUs, 2)
	}
	if s.tags, err = guestTags(a.Tags); err != nil {
		return command.Plan{}, err
	}
	d, err := k.begin(ctx, s)
	if err == nil {
		err = addInterfaces(d, a)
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
	return k.finish(ctx, d)
}

const osWindows = "windows"

func checkOS(os string) error {
	if os != "" && os != "linux" && os != osWindows {
		return deps.BadRequest("unknown operating system %q; specify linux or windows", os)
	}
	return nil
}

// lacksVirtio reports whether the guest's installer would have no driver for a virtio device.
func lacksVirtio(a api.GuestCreateArgs) bool {
	return a.OS == osWindows && a.Image == "" && a.Drivers == ""
}

func isVolume(source string) bool { return source != "" && !filepath.IsAbs(source) }

func checkCreateArgs(a api.GuestCreateArgs) error {
	switch {
	case a.Image == "" && a.CDROM == "" && !a.PXE:
		return deps.BadRequest("specify the content of the disk with --image, or an installation medium with --cdrom, or --pxe")
	case a.Linked && !isVolume(a.Image):
		return deps.BadRequest("--linked requires a template as --image; create one with 'virtlvm volume import' and 'virtlvm volume template'")
	case !isVolume(a.Image) && strings.EqualFold(filepath.Ext(a.Image), ".iso"):
		return deps.BadRequest("%s is an installation medium; specify it with --cdrom", a.Image)
	case !isVolume(a.Image) && slices.Contains([]string{".ova", ".ovf", ".vmx"}, strings.ToLower(filepath.Ext(a.Image))):
		return deps.BadRequest("%s describes a whole guest; use 'virtlvm guest import'", a.Image)
	case a.Size != 0 && a.Size < deps.Mebibyte, a.Size > deps.MaxSize:
		return deps.BadRequest("invalid disk size of %s; specify at least 1 MiB, with a unit such as 20G", api.FormatSize(a.Size))
	case len(a.Networks) > 1 && slices.Contains(a.Networks, noNetwork):
		return deps.BadRequest("--network none cannot be combined with another network")
	}
	return cmp.Or(deps.CheckBandwidth(a.Bandwidth), checkOS(a.OS))
}

func addInterfaces(d *draft, a api.GuestCreateArgs) error {
	networks, model := a.Networks, "virtio"
	if lacksVirtio(a) {
		model = "e1000e"
	}
	if len(networks) == 0 {
		networks = []string{""}
	}
	for _, name := range networks {
		if name == noNetwork {
			continue
		}
		if err := d.addInterface(name, api.GuestInterface{Model: model}); err != nil {
			return err
		}
	}
	if all := d.domain.Devices.Interfaces; a.PXE && len(all) == 0 {
		return deps.BadRequest("--pxe requires a network")
	} else if a.PXE {
		all[0].Boot = &libvirtxml.DomainDeviceBoot{Order: 3}
	}
	return nil
}

func (k guestCreate) addSystemDisk(ctx context.Context, d *draft, a api.GuestCreateArgs) error {
	target, bus := "vda", "virtio"
	if lacksVirtio(a) {
		target, bus = "sda", "sata"
		d.warnings = append(d.warnings, "without a second --cdrom with the virtio drivers, the guest has a SATA disk and an emulated network card, which are slower")
	}
	p, err := k.planSystemDisk(ctx, a, k.NewDiskName(ctx, d.VG, d.Name, target), deps.RoundUp(a.Size, deps.Sector))
	if err != nil {
		return err
	}
	if p.Encrypted {
		return deps.Unsupported("%s is encrypted; copy it with 'virtlvm volume import', and attach it with 'virtlvm guest attach --secret'", a.Image)
	}
	p.Bandwidth = a.Bandwidth
	d.addDisk(disk{Target: target, Plan: p}, bus).Boot = &libvirtxml.DomainDeviceBoot{Order: 1}
	return nil
}

func (k guestCreate) planSystemDisk(ctx context.Context, a api.GuestCreateArgs, volume string, size int64) (ingest.Plan, error) {
	switch {
	case a.Image == "" && a.OS == osWindows:
		return k.images().Blank(ctx, volume, cmp.Or(size, 64<<30))
	case a.Image == "":
		return k.images().Blank(ctx, volume, cmp.Or(size, defaultSize))
	case !isVolume(a.Image):
		return k.images().File(ctx, api.ImportArgs{Source: a.Image, Volume: volume, Thin: true}, size)
	}
	template, err := k.Engine.Lookup(ctx, a.Image)
	if err != nil {
		return ingest.Plan{}, err
	}
	return k.images().Template(ctx, template, volume, size, a.Linked)
}

// addCDROM adds a medium. The guest boots from the first as long as its disk is not bootable. A file is copied
// to the shared storage.
func (k guestCreate) addCDROM(ctx context.Context, d *draft, medium string, bandwidth int64) error {
	const bus = "sata"
	drives, target := d.domain.Devices.Disks, d.freeTarget(bus)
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
		x = d.addDrive(target, bus, v.Name(), content.Image.Format)
		x.BackingStore, d.Medium, d.OtherMedium = rpc.BackingStore(chain), deps.VolumeTarget(v, true), d.Medium
	} else {
		p, err := k.images().File(ctx, api.ImportArgs{Source: medium, Volume: k.NewDiskName(ctx, d.VG, d.Name, target), ToFormat: deps.FormatRaw, Bandwidth: bandwidth}, 0)
		if err != nil {
			return err
		}
		p.Tags = append(p.Tags, model.TagMedium, model.TagGuest+d.UUID)
		x = d.addDisk(disk{Target: target, Plan: p}, bus)
	}
	x.Device, x.ReadOnly = "cdrom", &libvirtxml.DomainDiskReadOnly{}
	if len(drives) == 1 {
		x.Boot = &libvirtxml.DomainDeviceBoot{Order: 2}
	}
	x.Source.StartupPolicy = "optional" // backups omit the medium, and a restored guest must start without it
	return nil
}

// freeTarget returns the first unused target on a bus.
func (d *draft) freeTarget(bus string) string {
	return derive.FreeTarget(bus, func(name string) bool {
		return slices.ContainsFunc(d.domain.Devices.Disks, func(x libvirtxml.DomainDisk) bool { return x.Target.Dev == name })
	})
}
