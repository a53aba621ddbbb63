package platform

import (
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// trialUUID is fixed like the name, so that libvirt keeps only one log and one AppArmor profile for all trials.
const trialUUID = "3d0c5b0e-7a51-4c0f-9d5e-6f1b8a2c4e90"

// Trial returns a guest without devices that has this virtual hardware. Its start proves that a host can run such a QEMU.
func (v Virtual) Trial() (string, error) {
	dom := libvirtxml.Domain{
		Type:   v.Type,
		Name:   api.TestGuestPrefix + "start",
		UUID:   trialUUID,
		Memory: &libvirtxml.DomainMemory{Value: 32, Unit: "MiB"},
		VCPU:   &libvirtxml.DomainVCPU{Value: max(v.CPUs, 1)},
		OS:     &libvirtxml.DomainOS{Type: &libvirtxml.DomainOSType{Type: "hvm", Arch: v.Arch, Machine: v.Machine}},
		Devices: &libvirtxml.DomainDeviceList{
			Emulator:    v.Emulator,
			Controllers: []libvirtxml.DomainController{{Type: "usb", Model: "none"}},
			MemBalloon:  &libvirtxml.DomainMemBalloon{Model: "none"},
		},
	}
	if v.CPU != "" {
		dom.CPU = new(parseCPU(v.CPU))
	}
	return dom.Marshal()
}

// Bare returns the part of the hardware that many guests have in common.
func (v Virtual) Bare() Virtual {
	return Virtual{Type: v.Type, Emulator: v.Emulator, Arch: v.Arch, Machine: v.Machine}
}
