package importer

import (
	"context"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/appliance"
)

// findConverter returns the name of virt-v2v-in-place, which Red Hat installs outside the search path.
func (k guestImport) findConverter(ctx context.Context) (string, error) {
	if !command.ByRoot(ctx) { // virt-v2v runs the guest's own programs in a QEMU that libvirt does not confine
		return "", refuse.RootOnly("specify --convert")
	}
	for _, program := range []string{"virt-v2v-in-place", "/usr/libexec/virt-v2v-in-place"} {
		if _, err := k.Files.Runner().Run(ctx, run.Cmd{Name: program, Args: []string{"--version"}}); err == nil {
			return program, nil
		}
	}
	return "", refuse.Unsupported("virt-v2v-in-place is not installed on %s, or does not run; "+
		"install the package virt-v2v, or omit --convert", k.Host)
}

// conversionDomain describes the new volumes on their old buses, from which virt-v2v derives the device names that it
// must replace in the guest's configuration.
func conversionDomain(disks []provision.Disk, g appliance.Guest) (string, error) {
	dom := libvirtxml.Domain{Type: "kvm", Name: "import", Devices: &libvirtxml.DomainDeviceList{}}
	for i, d := range disks {
		bus := "scsi"
		if e, emulated := emulations[g.Disks[i].Controller]; emulated {
			bus = e.bus
		} else if g.Disks[i].Controller == appliance.NVMe {
			bus = "nvme"
		}
		dom.Devices.Disks = append(dom.Devices.Disks, libvirtxml.DomainDisk{
			Device: "disk", Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: d.ToFormat},
			Source: &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: managedlv.Device(d.Volume)}},
			Target: &libvirtxml.DomainDiskTarget{Dev: d.Target, Bus: bus},
		})
	}
	return dom.Marshal()
}

// conversionSteps are run after all copies have been verified. With --start-now, they write to the overlays.
func (k guestImport) conversionSteps(ctx context.Context, p provision.Plan) ([]job.Step, error) {
	var volumes []model.Volume
	for _, d := range p.Disks {
		v, err := k.Engine.Lookup(ctx, d.Volume)
		if err != nil {
			return nil, err
		}
		volumes = append(volumes, v)
	}
	c := p.Import.Conversion
	return job.Steps("installing virtio drivers", step.SameStep(volumes...), step.ConvertStep(c.Program, c.Domain)), nil
}
