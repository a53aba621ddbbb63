// Package platform describes the virtual hardware that a host offers, and finds what several hosts have in common. It
// does no I/O.
package platform

import (
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Arch is the architecture of new guests. Q35 and I440FX are QEMU's aliases of its two families of machine types.
const (
	Arch   = "x86_64"
	Q35    = "q35"
	I440FX = "pc"
)

// Host is what a host offers. It is sent to other hosts.
type Host struct {
	Type     string `json:"type"`               // of a domain: "kvm", or "qemu" without hardware virtualization
	QEMU     uint64 `json:"qemu"`               // major * 1,000,000 + minor * 1,000 + release
	Emulator string `json:"emulator,omitempty"` // the path of QEMU
	// Machines maps each machine type to itself, and each alias to its machine type.
	Machines   map[string]string `json:"machines"`
	Deprecated []string          `json:"deprecated,omitempty"` // machine types and CPU models
	Features   []string          `json:"features,omitempty"`   // of CPU, including those of its model
	CPU        string            `json:"cpu,omitempty"`        // the host model as a <cpu> element
	Models     []string          `json:"models"`               // the named CPU models that it can run
	MaxCPUs    int               `json:"max_cpus"`
	Memory     int64             `json:"memory,omitempty"` // bytes; 0 if unknown
	HyperV     []string          `json:"hyperv,omitempty"` // its enlightenments
	UEFI       bool              `json:"uefi,omitempty"`
	TPM        bool              `json:"tpm,omitempty"`
	Graphics   []string          `json:"graphics,omitempty"` // such as "spice"
	Video      []string          `json:"video,omitempty"`    // models, such as "qxl"
	Security   []string          `json:"security,omitempty"` // models, such as "apparmor"
	Networks   []string          `json:"networks,omitempty"` // libvirt's active networks
	Bridges    []string          `json:"bridges,omitempty"`
	Switches   []string          `json:"switches,omitempty"` // Open vSwitch bridges
	Cgroups    Cgroups           `json:"cgroups,omitempty"`
	NoShaping  []string          `json:"no_shaping,omitempty"` // see MissingForShaping
	// Libvirt is the release of libvirt, encoded like QEMU, or 0.
	Libvirt uint64 `json:"libvirt,omitempty"`
	// FixedTSC is the frequency of the time stamp counter in Hz, if the processors are known to be unable to scale it.
	FixedTSC uint64 `json:"fixed_tsc,omitempty"`
}

// ThreadSafeNBD reports whether the NBD server of the host's QEMU can serve a disk that has an I/O thread. The limit is that
// of running.Guest.NBDUnsafe.
func (h Host) ThreadSafeNBD() bool { return h.QEMU >= 9_000_000 }

// ReportsFreePages tells whether the host's QEMU has free page reporting, with which a guest returns the memory that it frees.
func (h Host) ReportsFreePages() bool { return h.QEMU >= 5_001_000 }

// CheckArch refuses the output of `virsh capabilities` on a host of another architecture.
func CheckArch(capabilities string) error {
	var doc struct {
		Arch string `xml:"host>cpu>arch"`
	}
	if xml.Unmarshal([]byte(capabilities), &doc) == nil && doc.Arch != "" && doc.Arch != Arch { // Parse reports invalid XML
		return fmt.Errorf("its architecture is %s, and guests can be created only on %s; define them with virsh", doc.Arch, Arch)
	}
	return nil
}

// Parse reads the output of `virsh capabilities` and `virsh domcapabilities`.
func Parse(capabilities, domainCapabilities string) (Host, error) {
	var host libvirtxml.Caps
	var guest libvirtxml.DomainCaps
	if err := errors.Join(host.Unmarshal(capabilities), guest.Unmarshal(domainCapabilities)); err != nil {
		return Host{}, err
	}
	h := Host{Type: guest.Domain, Emulator: guest.Path}
	h.readDevices(host, guest.Devices)
	h.readMachines(host)
	if cpu := host.Host.CPU; cpu != nil && cpu.Counter != nil && cpu.Counter.Name == "tsc" && cpu.Counter.Scaling == "no" {
		h.FixedTSC = uint64(cpu.Counter.Frequency)
	}
	h.Memory, h.HyperV = totalMemory(capabilities), enlightenments(guest)
	if guest.VCPU != nil {
		h.MaxCPUs = int(guest.VCPU.Max)
	}
	h.UEFI = guest.OS != nil && offers(guest.OS.Enums, "firmware", "efi")
	h.TPM = guest.Devices != nil && guest.Devices.TPM != nil && offers(guest.Devices.TPM.Enums, "backendModel", "emulator")
	if guest.CPU == nil {
		return h, nil
	}
	err := h.readCPU(guest.CPU.Modes)
	return h, err
}

func (h *Host) readDevices(caps libvirtxml.Caps, devices *libvirtxml.DomainCapsDevices) {
	for _, model := range caps.Host.SecModel {
		h.Security = append(h.Security, model.Name)
	}
	if devices != nil && devices.Graphics != nil && devices.Video != nil {
		h.Graphics, h.Video = values(devices.Graphics.Enums, "type"), values(devices.Video.Enums, "modelType")
	}
}

func (h *Host) readMachines(caps libvirtxml.Caps) {
	var all []libvirtxml.CapsGuestMachine
	for _, g := range caps.Guests {
		for _, d := range g.Arch.Domains {
			if g.Arch.Name == Arch && d.Type == h.Type {
				all = slices.Concat(all, g.Arch.Machines, d.Machines)
			}
		}
	}
	names := map[string]string{}
	for _, m := range all {
		if names[m.Name] = m.Name; m.Canonical != "" {
			names[m.Name], names[m.Canonical] = m.Canonical, m.Canonical
		}
		if m.Deprecated == "yes" {
			h.Deprecated = append(h.Deprecated, names[m.Name])
		}
	}
	h.Machines = names
}

func totalMemory(capabilities string) (total int64) {
	var doc struct {
		KiB []int64 `xml:"host>topology>cells>cell>memory"`
	}
	_ = xml.Unmarshal([]byte(capabilities), &doc) //nolint:errcheck // it has been parsed before
	for _, cell := range doc.KiB {
		total += cell << 10
	}
	return total
}

func offers(enums []libvirtxml.DomainCapsEnum, name, value string) bool {
	return slices.Contains(values(enums, name), value)
}

func values(enums []libvirtxml.DomainCapsEnum, name string) []string {
	if i := slices.IndexFunc(enums, func(e libvirtxml.DomainCapsEnum) bool { return e.Name == name }); i >= 0 {
		return enums[i].Values
	}
	return nil
}

func (h *Host) readCPU(modes []libvirtxml.DomainCapsCPUMode) (err error) {
	for _, mode := range modes {
		for _, m := range mode.Models {
			if m.Usable == "yes" {
				h.Models = append(h.Models, m.Name)
			}
			if m.Deprecated == "yes" {
				h.Deprecated = append(h.Deprecated, m.Name)
			}
		}
		if mode.Name != "host-model" || len(mode.Models) == 0 {
			continue
		}
		cpu := libvirtxml.DomainCPU{Mode: "custom", Match: "exact", Model: &libvirtxml.DomainCPUModel{Value: mode.Models[0].Name}, Vendor: mode.Vendor}
		for _, f := range mode.Features {
			cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature(f))
		}
		h.CPU, err = cpu.Marshal()
	}
	return err
}

// Machine returns the newest machine type of a family that all hosts have, or "". That is the default of the host with the
// oldest QEMU. A versioned machine type stands for itself.
func Machine(hosts []Host, family string) string {
	for _, h := range hosts {
		if name := h.Machines[family]; All(hosts, func(other Host) bool { return other.Machines[name] != "" }) {
			return name
		}
	}
	return ""
}

// Family returns Q35 or I440FX for one of their machine types or aliases, and otherwise "".
func Family(machine string) string {
	switch {
	case machine == Q35, strings.HasPrefix(machine, "pc-q35-"):
		return Q35
	case machine == I440FX, strings.HasPrefix(machine, "pc-i440fx-"):
		return I440FX
	}
	return ""
}

// Deprecated reports whether the QEMU of any host has announced the removal of a machine type or CPU model.
func Deprecated(hosts []Host, name string) bool {
	return slices.ContainsFunc(hosts, func(h Host) bool { return slices.Contains(h.Deprecated, name) })
}

// All reports whether every host satisfies a condition.
func All(hosts []Host, ok func(Host) bool) bool {
	return !slices.ContainsFunc(hosts, func(h Host) bool { return !ok(h) })
}
