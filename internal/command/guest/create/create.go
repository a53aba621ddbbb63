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
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/rpc"
)

// defaultSize is the size of an empty system disk, in bytes, unless it is specified.
const defaultSize = 20 << 30

// cdBus is the bus of the drives for installation media.
const cdBus = "sata"

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestCreate, Access: deps.Members,
			Kind: newvolumes.Kind(d, guestCreate{provision.Base{Deps: d}}), Recovery: deps.OnlyCreates,
		},
	}
}

// guestCreate implements guest.create. It runs on the host that was asked, because a path is meaningful only there.
type guestCreate struct{ provision.Base }

func (guestCreate) Unplanned(a api.GuestCreateArgs) provision.Plan {
	return provision.Plan{Name: a.Name}
}

func (k guestCreate) Plan(ctx context.Context, a api.GuestCreateArgs) (command.Plan, error) {
	if err := checkCreateArgs(a); err != nil {
		return command.Plan{}, err
	}
	cloudInit, err := provision.PlanSeed(ctx, a.SSHKeys, a.UserData, a.NetworkConfig, a.Addressing)
	if err != nil {
		return command.Plan{}, err
	}
	s, err := specOf(a)
	if err != nil {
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
	if err := k.addDevices(ctx, d, a, cloudInit); err != nil {
		return command.Plan{}, err
	}
	return k.CompletePlan(ctx, d)
}

// specOf returns the guest that the arguments ask for, without its devices.
func specOf(a api.GuestCreateArgs) (s provision.Spec, err error) {
	s = provision.Spec{
		Name: a.Name, VG: a.VG, Memory: cmp.Or(a.Memory, provision.DefaultMemory), CPUs: cmp.Or(a.CPUs, 1),
		UEFI: a.UEFI, TPM: a.TPM, HA: a.HA, Start: a.Start,
		CPU: a.CPU, Machine: a.Machine,
	}
	if isVolume(a.Image) {
		vg, _, err := managedlv.SplitName(a.Image)
		if err != nil {
			return s, err
		}
		s.VG = cmp.Or(a.VG, vg)
	}
	if a.OS == provision.OSWindows { // the requirements of Windows 11
		s.Windows = true
		s.UEFI = true
		s.SecureBoot = true
		s.TPM = true
		s.Memory = cmp.Or(a.Memory, 4<<30)
		s.CPUs = cmp.Or(a.CPUs, 2)
	}
	s.Tags, err = provision.GuestTags(a.Tags)
	return s, err
}

// addDevices adds the interfaces and drives. cloudInit is nil for a guest without a seed.
func (k guestCreate) addDevices(ctx context.Context, d *provision.Draft, a api.GuestCreateArgs, cloudInit *provision.SeedPlan) error {
	d.AddSpareDrive()
	if err := addInterfaces(d, a); err != nil {
		return err
	}
	if a.SetsAddresses() {
		if err := k.planAddresses(ctx, d, cloudInit, a.Addressing); err != nil {
			return err
		}
	}

	if err := k.addSystemDisk(ctx, d, a); err != nil {
		return err
	}
	for _, medium := range []string{a.CDROM, a.Drivers} {
		if medium == "" {
			continue
		}
		if err := k.addCDROM(ctx, d, medium, a.Bandwidth); err != nil {
			return err
		}
	}
	if cloudInit == nil {
		return nil
	}
	return k.addSeed(ctx, d, cloudInit)
}

// lacksVirtio reports whether the guest's installer would have no driver for a virtio device.
func lacksVirtio(a api.GuestCreateArgs) bool {
	return a.OS == provision.OSWindows && a.Image == "" && a.Drivers == ""
}

func isVolume(source string) bool { return source != "" && !filepath.IsAbs(source) }

func checkCreateArgs(a api.GuestCreateArgs) error {
	isTooSmall := a.Size != 0 && a.Size < managedlv.Mebibyte
	switch {
	case a.Image == "" && a.CDROM == "" && !a.PXE:
		return refuse.BadRequest("specify the content of the disk with --image, or an installation medium with --cdrom, or --pxe")
	case a.Linked && !isVolume(a.Image):
		return refuse.BadRequest("--linked requires a template as --image; create one with %s",
			api.Advise("virtlvm volume import FILE VG/LV --template"))
	case !isVolume(a.Image) && strings.EqualFold(filepath.Ext(a.Image), ".iso"):
		return refuse.BadRequest("%s is an installation medium; specify it with --cdrom", a.Image)
	case !isVolume(a.Image) && slices.Contains([]string{".ova", ".ovf", ".vmx"}, strings.ToLower(filepath.Ext(a.Image))):
		return refuse.BadRequest("%s describes a whole guest; use %s", a.Image, api.Advise("virtlvm guest import %s", a.Image))
	case isTooSmall || a.Size > copyplan.MaxSize:
		return refuse.BadRequest("invalid disk size of %s; specify at least 1 MiB, with a unit such as 20G", api.FormatSize(a.Size))
	}
	return cmp.Or(provision.CheckNetworks(a.Networks), refuse.InvalidBandwidth(a.Bandwidth), provision.CheckOS(a.OS))
}

func addInterfaces(d *provision.Draft, a api.GuestCreateArgs) error {
	model := "virtio"
	if lacksVirtio(a) {
		model = "e1000e"
	}
	networks := a.Networks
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
	if !a.PXE {
		return nil
	}

	all := d.Domain.Devices.Interfaces
	if len(all) == 0 {
		return refuse.BadRequest("--pxe requires a network")
	}
	all[0].Boot = &libvirtxml.DomainDeviceBoot{Order: 3}
	return nil
}

func (k guestCreate) addSystemDisk(ctx context.Context, d *provision.Draft, a api.GuestCreateArgs) error {
	target := "vda"
	bus := "virtio"
	if lacksVirtio(a) {
		target = "sda"
		bus = "sata"
		d.Warnings = append(d.Warnings,
			"without a second --cdrom with the virtio drivers, the guest has a SATA disk and an emulated network card, which are slower")
	}
	p, err := k.planSystemDisk(ctx, a, k.Destinations().NewDiskName(ctx, d.VG, d.Name, target), copyplan.RoundUp(a.Size, copyplan.Sector))
	if err != nil {
		return err
	}
	if p.Encrypted {
		return refuse.Unsupported("%s is encrypted; copy it with %s, and attach it with %s",
			a.Image, api.Advise("virtlvm volume import %s VG/LV", a.Image), api.Advise("virtlvm guest attach GUEST VG/LV --secret UUID"))
	}
	p.Bandwidth = a.Bandwidth
	d.AddDisk(provision.Disk{Target: target, Plan: p}, bus).Boot = &libvirtxml.DomainDeviceBoot{Order: 1}
	return nil
}

func (k guestCreate) planSystemDisk(ctx context.Context, a api.GuestCreateArgs, volume string, size int64) (imageimport.Plan, error) {
	switch {
	case a.Image == "" && a.OS == provision.OSWindows:
		return k.Ingest().Blank(ctx, volume, cmp.Or(size, 64<<30))
	case a.Image == "":
		return k.Ingest().Blank(ctx, volume, cmp.Or(size, defaultSize))
	case !isVolume(a.Image):
		return k.Ingest().File(ctx, api.ImportArgs{Source: a.Image, Volume: volume, Thin: true}, size)
	}
	template, err := managedlv.ForNewGuest(ctx, k.Engine, a.Image)
	if err != nil {
		return imageimport.Plan{}, err
	}
	return k.Ingest().Template(ctx, template, volume, size, a.Linked)
}

// addCDROM adds a medium. The guest boots from the first as long as its disk is not bootable. A file is copied
// to the shared storage.
func (k guestCreate) addCDROM(ctx context.Context, d *provision.Draft, medium string, bandwidth int64) (err error) {
	isFirst := len(d.Domain.Devices.Disks) == 1
	var drive *libvirtxml.DomainDisk
	if isVolume(medium) {
		drive, err = k.addMediumOnVolume(ctx, d, medium)
	} else {
		drive, err = k.addCopiedMedium(ctx, d, medium, bandwidth)
	}
	if err != nil {
		return err
	}

	drive.Device = "cdrom"
	drive.ReadOnly = &libvirtxml.DomainDiskReadOnly{}
	if isFirst {
		drive.Boot = &libvirtxml.DomainDeviceBoot{Order: 2}
	}
	drive.Source.StartupPolicy = "optional" // backups omit the medium, and a restored guest must start without it
	return nil
}

func (k guestCreate) addMediumOnVolume(ctx context.Context, d *provision.Draft, name string) (*libvirtxml.DomainDisk, error) {
	v, err := managedlv.ForNewGuest(ctx, k.Engine, name)
	if err != nil {
		return nil, err
	}
	content, err := k.Sources().Describe(ctx, v, "", storage.Copy)
	if err != nil {
		return nil, err
	}
	if err := managedlv.CheckCurrent(v); err != nil {
		return nil, err
	}
	if err := k.Locking().UnlessRetained(ctx, v, k.Sources().Readable(ctx, v, true)); err != nil {
		return nil, err
	}
	chain, err := k.Admission().Admit(ctx, content.Layers(), 1)
	if err != nil {
		return nil, err
	}
	if use, isWritten := content.Rival(d.UUID, true); isWritten {
		return nil, refuse.InUse("%s %s, which could not run beside the new guest; use a copy, or first run %s",
			v.Name(), storage.Describe(use), api.Advise("virtlvm guest detach %s %s", use.Guest, use.Target))
	}

	drive := d.AddDrive(d.FreeTarget(cdBus), cdBus, v.Name(), content.Image.Format)
	drive.BackingStore = rpc.BackingStore(chain)
	d.OtherMedium = d.Medium
	d.Medium = command.VolumeTarget(v, true)
	return drive, nil
}

func (k guestCreate) addCopiedMedium(
	ctx context.Context, d *provision.Draft, file string, bandwidth int64,
) (*libvirtxml.DomainDisk, error) {
	target := d.FreeTarget(cdBus)
	args := api.ImportArgs{
		Source: file, Volume: k.Destinations().NewDiskName(ctx, d.VG, d.Name, target), ToFormat: storage.Raw, Bandwidth: bandwidth,
	}
	p, err := k.Ingest().File(ctx, args, 0)
	if err != nil {
		return nil, err
	}
	p.Tags = append(p.Tags, model.TagMedium, model.TagGuest+d.UUID)
	return d.AddDisk(provision.Disk{Target: target, Plan: p}, cdBus), nil
}
