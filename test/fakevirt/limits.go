package fakevirt

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"libvirt.org/go/libvirtxml"
)

// Procedures that pause a guest or limit it.
const (
	procResume       = 28
	procSuspend      = 34
	procSetScheduler = 219
	procSetIOTune    = 252
	procGetIOTune    = 253
	procSetInterface = 256
	procSetMetadata  = 264
)

// Tune changes the settings of a running guest as a function changes its XML. The error is *Error.
func (h *Host) Tune(ctx context.Context, name string, change func([]byte) ([]byte, error)) error {
	return h.plug(ctx, name, func(dom *libvirtxml.Domain) error {
		doc, err := change([]byte(h.xmlOf(dom)))
		if err != nil {
			return err
		}
		*dom = libvirtxml.Domain{}
		return dom.Unmarshal(string(doc))
	})
}

// typedParameters decodes the numbers and strings of remote_typed_param.
func (a *arguments) typedParameters() (numbers map[string]uint64, texts map[string]string) {
	numbers = map[string]uint64{}
	texts = map[string]string{}
	for range min(a.number(), len(*a)) {
		switch name := a.text(); a.number() {
		case typeString:
			texts[name] = a.text()
		case typeUnsigned:
			numbers[name] = uint64(a.number())
		default:
			numbers[name] = uint64(a.number())<<32 | uint64(a.number())
		}
	}
	return numbers, texts
}

// limitProcedure changes a running guest. Of the limits of a disk, it keeps only the totals.
func (h *Host) limitProcedure(ctx context.Context, proc uint32, name string, args arguments) error {
	var device string
	if proc != procSetScheduler {
		device = args.text()
	}
	numbers, texts := args.typedParameters()
	return h.plug(ctx, name, func(dom *libvirtxml.Domain) error {
		switch proc {
		case procSetScheduler:
			dom.CPUTune = &libvirtxml.DomainCPUTune{Shares: &libvirtxml.DomainCPUTuneShares{Value: uint(numbers["cpu_shares"])}}
			return nil
		case procSetInterface:
			return setBandwidth(dom, device, int(numbers["inbound.average"]), int(numbers["outbound.average"]))
		}
		return setIOTune(dom, device, libvirtxml.DomainDiskIOTune{
			TotalIopsSec: numbers["total_iops_sec"], TotalBytesSec: numbers["total_bytes_sec"], GroupName: texts["group_name"],
		})
	})
}

// diskLimits encodes the result of virDomainGetBlockIoTune: the limits that limitProcedure keeps.
func (h *Host) diskLimits(ctx context.Context, name, target string) ([]byte, error) {
	var tune libvirtxml.DomainDiskIOTune
	err := h.onDisk(ctx, name, target, func(_ *status, d *libvirtxml.DomainDisk) error {
		tune = *cmp.Or(d.IOTune, &tune)
		return nil
	})
	const count = 3
	return xdr(count,
		"total_iops_sec", typeULLong, hyper(int64(tune.TotalIopsSec)),
		"total_bytes_sec", typeULLong, hyper(int64(tune.TotalBytesSec)),
		"group_name", typeString, tune.GroupName,
		count), err
}

// setIOTune removes the element if it has no limit.
func setIOTune(dom *libvirtxml.Domain, target string, tune libvirtxml.DomainDiskIOTune) error {
	for i, disk := range disksOf(dom) {
		if disk.Target.Dev != target {
			continue
		}
		dom.Devices.Disks[i].IOTune = &tune
		if tune.TotalIopsSec == 0 && tune.TotalBytesSec == 0 {
			dom.Devices.Disks[i].IOTune = nil
		}
		return nil
	}
	return fmt.Errorf("invalid argument: disk '%s' was not found in the domain config", target)
}

func setBandwidth(dom *libvirtxml.Domain, mac string, in, out int) error {
	for i, nic := range dom.Devices.Interfaces {
		if nic.MAC != nil && nic.MAC.Address == mac {
			dom.Devices.Interfaces[i].Bandwidth = &libvirtxml.DomainInterfaceBandwidth{
				Inbound: &libvirtxml.DomainInterfaceBandwidthParams{Average: &in}, Outbound: &libvirtxml.DomainInterfaceBandwidthParams{Average: &out},
			}
			return nil
		}
	}
	return errors.New("invalid argument: no such interface")
}
