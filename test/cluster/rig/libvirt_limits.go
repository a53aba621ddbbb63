package rig

import (
	"context"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// editLimits is the part of EditLive that the fake simulates, besides the description.
func (v virtOf) editLimits(ctx context.Context, uuid string, e domainedit.Edit) error {
	if !e.ChangesLimits() {
		return nil
	}
	limits := domainedit.Edit{Limits: e.Limits}
	for _, i := range e.Interfaces {
		if i.SetsLimit {
			limits.Interfaces = append(limits.Interfaces, i)
		}
	}
	return v.call(uuid, func(name string) error { return v.h.Virt.Tune(ctx, name, limits.Apply) })
}

// limitOfNewDisk returns the <iotune> that rpc.Virt.AttachDisk gives a disk.
func (v virtOf) limitOfNewDisk(name string, d rpc.Disk, where rpc.Where) (*libvirtxml.DomainDiskIOTune, error) {
	guest, err := v.h.Virt.Migratable(name, where == rpc.InDefinition)
	if err != nil || d.CDROM {
		return nil, err
	}
	element, err := domainedit.TunedDisk(guest, d.Target, "<disk><target dev='"+d.Target+"'/></disk>", 0, false)
	if err != nil {
		return nil, err
	}
	var disk libvirtxml.DomainDisk
	err = disk.Unmarshal(element)
	return disk.IOTune, err
}
