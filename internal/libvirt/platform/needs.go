package platform

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"
)

// Needs is the hardware that a guest needs from its host. It is sent to other hosts.
type Needs struct {
	Virtual
	// Passthrough is set if the guest gets its host's CPU, and HostModel if it gets a model that resembles it.
	Passthrough bool     `json:"passthrough,omitempty"`
	HostModel   bool     `json:"host_model,omitempty"`
	Devices     []Device `json:"devices,omitempty"`
	// TrialCPU is a <cpu> element that the host tests by starting a guest with it.
	TrialCPU string `json:"trial_cpu,omitempty"`
	// Trial is set if only a start shows whether QEMU provides so many CPUs. The capabilities state the limit with an IOMMU.
	Trial bool `json:"trial,omitempty"`
	// Labels and TSC, which is a frequency in Hz, are for Host.Lacks.
	Labels []Label `json:"labels,omitempty"`
	TSC    uint64  `json:"tsc,omitempty"`
}

// DependsOnHost reports whether Host.Lacks can find anything.
func (n Needs) DependsOnHost() bool { return len(n.Labels) > 0 || n.TSC != 0 }

// Virtual is the part of Needs that QEMU provides.
type Virtual struct {
	Type     string `json:"type"`
	Emulator string `json:"emulator,omitempty"`
	Arch     string `json:"arch,omitempty"`
	Machine  string `json:"machine,omitempty"`
	CPU      string `json:"cpu,omitempty"` // a <cpu> element; empty if any CPU will do
	// Lenient is set if a start accepts any feature of the physical CPU, even if QEMU does not report it.
	Lenient bool `json:"lenient,omitempty"`
	CPUs    uint `json:"cpus,omitempty"`
	UEFI    bool `json:"uefi,omitempty"` // libvirt selects the firmware
	// Models lists the device models that a build of QEMU can lack, as in "graphics type=spice,video model=qxl".
	Models string `json:"models,omitempty"`
}

// NeedsOf reads a <domain> document. What cannot be parsed is left to libvirt.
func NeedsOf(definition []byte) Needs {
	var doc struct {
		Type       string                   `xml:"type,attr"`
		CPUs       uint                     `xml:"vcpu"`
		OS         libvirtxml.DomainOS      `xml:"os"`
		CPU        libvirtxml.DomainCPU     `xml:"cpu"`
		Emulator   string                   `xml:"devices>emulator"`
		Hostdevs   []hostdev                `xml:"devices>hostdev"`
		Interfaces []hostdev                `xml:"devices>interface"`
		IOMMUs     []struct{}               `xml:"devices>iommu"`
		Timers     []libvirtxml.DomainTimer `xml:"clock>timer"`
	}
	_ = xml.Unmarshal(definition, &doc) //nolint:errcheck // an invalid definition needs nothing
	system, cpu := cmp.Or(doc.OS.Type, &libvirtxml.DomainOSType{}), doc.CPU
	n := Needs{
		Virtual:     Virtual{Type: doc.Type, Emulator: doc.Emulator, Arch: system.Arch, Machine: system.Machine, CPUs: doc.CPUs, UEFI: doc.OS.Firmware == "efi"},
		Passthrough: cpu.Mode == "host-passthrough" || cpu.Mode == "maximum", HostModel: cpu.Mode == "host-model",
	}
	const mostAPICs = 255 // without x2APIC
	n.Trial = n.CPUs > mostAPICs && n.Arch == "x86_64" && len(doc.IOMMUs) == 0
	// With check='none', QEMU drops the features that the host lacks. A KVM guest is still better off where it has them.
	if !n.Passthrough && !n.HostModel && cpu.Model != nil && (cpu.Check != "none" || n.Type == "kvm") {
		n.Lenient = n.Type == "kvm" && cpu.Check != "full"
		//nolint:errcheck // these fields always encode
		n.CPU, _ = (&libvirtxml.DomainCPU{Mode: "custom", Match: cpu.Match, Model: cpu.Model, Vendor: cpu.Vendor, Features: cpu.Features}).Marshal()
	}
	for _, h := range append(doc.Hostdevs, doc.Interfaces...) {
		if d := h.device(); d.Name != "" && h.Source.Policy != "optional" {
			n.Devices = append(n.Devices, d)
		}
	}
	for _, timer := range doc.Timers {
		if timer.Name == "tsc" {
			n.TSC = timer.Frequency
		}
	}
	if tree := etree.NewDocument(); tree.ReadFromBytes(definition) == nil && tree.Root() != nil {
		n.Models = modelsOf(tree.Root())
		n.Labels = labelsOf(tree.Root())
	}
	return n
}

// Check compares the needs with the domain capabilities for their machine type. settled is false if libvirt must still
// compare the CPU. That comparison rejects some models that the capabilities list as usable.
func (v Virtual) Check(domainCapabilities string) (settled bool, _ error) {
	var caps libvirtxml.DomainCaps
	switch err := caps.Unmarshal(domainCapabilities); {
	case err != nil:
		return false, err
	case caps.VCPU != nil && v.CPUs > caps.VCPU.Max:
		return false, fmt.Errorf("it has %d CPUs, and the limit is %d", v.CPUs, caps.VCPU.Max)
	case v.UEFI && (caps.OS == nil || !offers(caps.OS.Enums, "firmware", "efi")):
		return false, errors.New("there is no UEFI firmware for its machine type; install OVMF")
	}
	if err := v.checkModels(domainCapabilities); err != nil {
		return false, err
	}
	var cpu libvirtxml.DomainCPU
	var host Host
	usable := caps.CPU != nil && host.readCPU(caps.CPU.Modes) == nil && cpu.Unmarshal(v.CPU) == nil && cpu.Model != nil &&
		slices.Contains(host.Models, cpu.Model.Value) && cpu.Vendor == "" &&
		!slices.ContainsFunc(cpu.Features, func(f libvirtxml.DomainCPUFeature) bool { return f.Policy != "disable" && f.Policy != "optional" })
	return v.CPU == "" || usable, nil
}
