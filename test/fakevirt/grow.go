package fakevirt

import (
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirtxml"

	libvirtdomain "virtlvm/internal/libvirt/domain"
)

// procSetCPUs is REMOTE_PROC_DOMAIN_SET_VCPUS_FLAGS.
const procSetCPUs = 199

// AddCPUs raises the CPUs of a running guest to a number, like virDomainSetVcpusFlags with VIR_DOMAIN_AFFECT_LIVE.
func (h *Host) AddCPUs(ctx context.Context, name string, count uint) error {
	return h.plug(ctx, name, func(dom *libvirtxml.Domain) error {
		if dom.VCPU == nil || count > dom.VCPU.Value {
			return errors.New("invalid argument: requested vcpus is greater than max allowable vcpus for the live domain")
		}
		if dom.VCPUs == nil {
			dom.VCPUs = &libvirtxml.DomainVCPUs{}
		}
		for id := dom.VCPU.Current; id != 0 && id < count; id++ {
			dom.VCPUs.VCPU = append(dom.VCPUs.VCPU, libvirtxml.DomainVCPUsVCPU{Id: new(id), Enabled: "yes", Hotpluggable: "yes"})
		}
		dom.VCPU.Current = count % dom.VCPU.Value // absent at the maximum
		return nil
	})
}

// AddModule adds the <memory> element of a DIMM with a slot to a running guest, like virDomainAttachDeviceFlags.
func (h *Host) AddModule(ctx context.Context, name, element string) error {
	var module libvirtxml.DomainMemorydev
	if err := module.Unmarshal(element); err != nil {
		return err
	}
	return h.plug(ctx, name, func(dom *libvirtxml.Domain) error {
		limit := dom.MaximumMemory
		total := kibibytes(dom.Memory.Value, dom.Memory.Unit) + kibibytes(module.Target.Size.Value, module.Target.Size.Unit)
		if limit == nil || total > kibibytes(limit.Value, limit.Unit) {
			return errors.New("unsupported configuration: memory device total size exceeds hotplug space")
		}
		slot := *module.Address.DIMM.Slot
		for _, other := range dom.Devices.Memorydevs {
			if other.Address != nil && other.Address.DIMM != nil && *other.Address.DIMM.Slot == slot {
				return fmt.Errorf("unsupported configuration: memory device slot '%d' is already being used", slot)
			}
		}
		dom.Devices.Memorydevs = append(dom.Devices.Memorydevs, module)
		dom.Memory = &libvirtxml.DomainMemory{Value: total, Unit: "KiB"}
		dom.CurrentMemory = &libvirtxml.DomainCurrentMemory{Value: total, Unit: "KiB"}
		return nil
	})
}

func kibibytes(size uint, unit string) uint {
	return uint(libvirtdomain.MemoryBytes(int64(size), unit) >> 10)
}

// plug changes the hardware of a running guest. The error is *Error.
func (h *Host) plug(ctx context.Context, name string, change func(*libvirtxml.Domain) error) error {
	return failed("Failed to change the running guest", h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		if s.Job != jobNone {
			return errBusy
		}
		if err := change(s.Domain); err != nil {
			return err
		}
		return h.writeStatus(*s)
	}))
}
