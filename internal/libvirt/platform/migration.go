package platform

import (
	"encoding/xml"

	"libvirt.org/go/libvirtxml"
)

// Vendor returns that of the host's processors, or "". A KVM guest sees it whatever its CPU model.
func (h Host) Vendor() string {
	if h.Type != "kvm" {
		return ""
	}
	return parseCPU(h.CPU).Vendor
}

// ReportsHT tells whether the host's QEMU lists the feature ht for a CPU with several cores. Most releases of libvirt then
// refuse to migrate such a guest from or to a host whose QEMU does not.
func (h Host) ReportsHT() bool { return h.QEMU >= 10_000_000 }

// MultiCoreCPU returns the <cpu> element of a running guest, if libvirt verifies it on a destination and a socket has several
// cores or threads. Otherwise it returns "".
func MultiCoreCPU(liveDefinition []byte) (string, error) {
	var doc struct {
		CPUs int                  `xml:"vcpu"`
		CPU  libvirtxml.DomainCPU `xml:"cpu"`
	}
	if err := xml.Unmarshal(liveDefinition, &doc); err != nil {
		return "", err
	}
	cpu := doc.CPU
	if cpu.Check != "full" || cpu.Topology == nil || cpu.Topology.Sockets >= doc.CPUs {
		return "", nil
	}
	cpu.Numa = nil // it includes the size of the memory
	return cpu.Marshal()
}
