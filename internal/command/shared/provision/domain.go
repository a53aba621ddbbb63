package provision

import (
	"slices"
	"uuid"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/rpc"
)

// FreeTarget returns the first unused target on a bus.
func (d *Draft) FreeTarget(bus string) string {
	return domainedit.FreeTarget(bus, func(name string) bool {
		return slices.ContainsFunc(d.Domain.Devices.Disks, func(x libvirtxml.DomainDisk) bool { return x.Target.Dev == name })
	})
}

// commonXML is the part of the definition that is the same for every guest. Nothing in it is local to a host.
const commonXML = `<domain>
  <features><acpi/><apic/></features>
  <clock offset='utc'>
    <timer name='rtc' tickpolicy='catchup'/><timer name='pit' tickpolicy='delay'/><timer name='hpet' present='no'/>
  </clock>
  <on_crash>preserve</on_crash>
  <pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>
  <devices>
    <controller type='usb' model='qemu-xhci'/>
    <serial type='pty'/>
    <console type='pty'><target type='serial'/></console>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
    <input type='tablet' bus='usb'/>
    <graphics type='vnc'><listen type='socket'/></graphics>
    <video><model type='vga'/></video>
    <memballoon model='virtio'/>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <panic model='isa'><alias name='` + domain.PanicAlias + `'/></panic>
  </devices>
</domain>`

// rootPorts is the number of PCI Express slots of a Q35 guest. libvirt adds only one spare, which allows one hotplug.
const rootPorts = 14

// newDomain returns the definition of a guest without disks and interfaces.
func (d *Draft) newDomain(s Spec) (dom *libvirtxml.Domain, err error) {
	dom = &libvirtxml.Domain{}
	if err := dom.Unmarshal(commonXML); err != nil {
		return nil, err
	}
	machine, err := d.chooseMachine(s)
	if err != nil {
		return nil, err
	}
	dom.Type = d.Hosts[0].Type
	dom.Name = d.Name
	dom.UUID = d.UUID
	dom.Memory = &libvirtxml.DomainMemory{
		Value: uint(copyplan.RoundUp(s.Memory, managedlv.Mebibyte) / managedlv.Mebibyte), //nolint:gosec // checked by NewDraft
		Unit:  "MiB",
	}
	dom.VCPU = &libvirtxml.DomainVCPU{Value: uint(s.CPUs)}
	dom.OS = &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Arch: platform.Arch, Machine: machine, Type: "hvm"}}
	if s.UEFI {
		dom.OS.Firmware = "efi"
		dom.OS.FirmwareInfo = &libvirtxml.DomainOSFirmwareInfo{
			Features: []libvirtxml.DomainOSFirmwareFeature{
				{Name: "enrolled-keys", Enabled: map[bool]string{true: "yes", false: "no"}[s.SecureBoot]},
			},
		}
	}
	dom.GenID = &libvirtxml.DomainGenID{Value: uuid.NewV4().String()}
	if s.Windows {
		d.enlighten(dom)
	}
	if platform.All(d.Hosts, platform.Host.ReportsFreePages) {
		dom.Devices.MemBalloon.FreePageReporting = "on"
	}
	if s.TPM {
		dom.Devices.TPMs = []libvirtxml.DomainTPM{{
			Model:   "tpm-crb",
			Backend: &libvirtxml.DomainTPMBackend{Emulator: &libvirtxml.DomainTPMBackendEmulator{Version: "2.0"}},
		}}
	}
	if platform.Family(machine) == platform.Q35 {
		dom.Devices.Controllers = append(dom.Devices.Controllers, libvirtxml.DomainController{Type: "pci", Model: "pcie-root"})
		dom.Devices.Controllers = append(dom.Devices.Controllers,
			slices.Repeat([]libvirtxml.DomainController{{Type: "pci", Model: "pcie-root-port"}}, rootPorts)...)
	}
	dom.CPU, err = d.ChooseCPU(s)
	if err != nil {
		return nil, err
	}
	dom.CPU.Topology = &libvirtxml.DomainCPUTopology{Sockets: 1, Cores: s.CPUs, Threads: 1} // Windows limits the sockets
	if width := domainedit.AddressBits(s.Memory, dom.CPU.Mode); width > 0 {
		dom.CPU.MaxPhysAddr = &libvirtxml.DomainCPUMaxPhysAddr{Mode: "emulate", Bits: width}
	}
	return dom, nil
}

func (d *Draft) enlighten(dom *libvirtxml.Domain) {
	dom.Clock.Offset = "localtime"
	dom.Features.HyperV = platform.HyperV(d.Hosts)
	if dom.Features.HyperV == nil {
		d.Warnings = append(d.Warnings, "no Hyper-V feature is available on all hosts, so Windows runs more slowly")
		return
	}
	dom.Clock.Timer = append(dom.Clock.Timer, libvirtxml.DomainTimer{Name: "hypervclock", Present: "yes"})
}

// AddDisk adds a new volume to the plan and the definition, and returns its element.
func (d *Draft) AddDisk(v Disk, bus string) *libvirtxml.DomainDisk {
	d.Disks = append(d.Disks, v)
	x := d.AddDrive(v.Target, bus, v.Volume, v.ToFormat)
	if v.Empty && len(v.Chain) > 0 {
		x.BackingStore = rpc.BackingStore(append([]api.Image{{Format: v.ToFormat}}, v.Chain...))
	}
	return x
}

// AddDrive adds a volume to the definition. The element is valid until the next call.
func (d *Draft) AddDrive(target, bus, volume, format string) *libvirtxml.DomainDisk {
	disks := &d.Domain.Devices.Disks
	*disks = append(*disks, newDrive(target, bus, volume, format))
	return &(*disks)[len(*disks)-1]
}

func newDrive(target, bus, volume, format string) libvirtxml.DomainDisk {
	return libvirtxml.DomainDisk{
		Device: "disk",
		Driver: &libvirtxml.DomainDiskDriver{Name: "qemu", Type: format},
		Source: &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: managedlv.Device(volume)}},
		Target: &libvirtxml.DomainDiskTarget{Dev: target, Bus: bus},
	}
}

// definition returns the finished XML.
func (d *Draft) definition() (string, error) {
	t := domainedit.Tuning{Caches: map[string]int64{}, Thread: platform.All(d.Hosts, platform.Host.ThreadSafeNBD)}
	for _, x := range d.Domain.Devices.Disks {
		t.Caches[x.Target.Dev] = 0
	}
	for _, v := range d.Disks {
		t.Caches[v.Target] = domainedit.MetadataCache(storage.Header{Size: v.Size, Options: v.Options}.Tables())
	}
	text, err := d.Domain.Marshal()
	if err != nil {
		return "", err
	}
	doc, _, err := domainedit.Tuned([]byte(text), t)
	if err != nil {
		return "", err
	}
	doc, err = domainedit.WithTags(doc, d.tags)
	if err != nil {
		return "", err
	}
	doc, err = d.additions.Apply(doc)
	if err != nil {
		return "", err
	}

	var tuned libvirtxml.Domain // restores the indentation
	if err := tuned.Unmarshal(string(doc)); err != nil {
		return "", err
	}
	return tuned.Marshal()
}
