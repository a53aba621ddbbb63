package rpc

import (
	"errors"
	"fmt"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
)

const affectLive = uint32(libvirt.DomainAffectLive)

func numberParameter(name string, n int64) libvirt.TypedParam {
	return libvirt.TypedParam{Field: name, Value: *libvirt.NewTypedParamValueUllong(uint64(max(n, 0)))}
}

// editLimits is the part of EditLive for the limits of the guest as a whole.
func (v *Virt) editLimits(l *libvirt.Libvirt, dom libvirt.Domain, change api.LimitChange) (failed error) {
	if change.DiskLimit != nil {
		failed = v.setDiskLimit(l, dom, *change.DiskLimit)
	}
	if change.CPUWeight != nil {
		weight := []libvirt.TypedParam{numberParameter(libvirt.DomainSchedulerCPUShares, int64(*change.CPUWeight))}
		failed = errors.Join(failed, l.DomainSetSchedulerParametersFlags(dom, weight, affectLive))
	}
	return failed
}

// setDiskLimit replaces all limits of the hard disks. A disk that is slowed down for a block job stays so, or the job might never end.
func (v *Virt) setDiskLimit(l *libvirt.Libvirt, dom libvirt.Domain, limit api.DiskLimit) error {
	defer v.lockLimits(dom)()
	live, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return err
	}
	targets, err := domainedit.LimitableDisks([]byte(live))
	if err != nil {
		return err
	}

	wanted := ioLimit{values: map[string]int64{"total_iops_sec": limit.IOPS, "total_bytes_sec": limit.Bytes}}
	var element libvirt.OptString // none removes it
	if limit != (api.DiskLimit{}) {
		wanted.group = domainedit.DiskLimitGroup
		element = append(element, domainedit.DiskLimitXML(limit))
	}
	if err := replaceDiskLimits(l, dom, targets, wanted); err != nil {
		return err
	}
	prefix := libvirt.OptString{domainedit.DiskLimitPrefix}
	namespace := libvirt.OptString{domainedit.DiskLimitNamespace}
	return l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataElement), element, prefix, namespace, libvirt.DomainAffectLive)
}

// replaceDiskLimits gives all disks the budget first, because a write limit is derived from it.
func replaceDiskLimits(l *libvirt.Libvirt, dom libvirt.Domain, targets []string, budget ioLimit) error {
	var paced []diskLimit
	for _, target := range targets {
		before, _, err := limitOf(l, dom, target)
		if err != nil {
			return fmt.Errorf("disk %s: %w", target, err)
		}
		if before.isPaced() {
			paced = append(paced, before)
		}
		if err := l.DomainSetBlockIOTune(dom, target, budget.parameters(), affectLive); err != nil {
			return fmt.Errorf("disk %s: %w", target, err)
		}
	}

	for _, disk := range paced {
		bytes, requests := disk.writeRates()
		if err := limitWrites(l, dom, disk.target, "", bytes, requests); err != nil {
			return fmt.Errorf("disk %s: %w", disk.target, err)
		}
	}
	return nil
}

// editBandwidth gives a present interface its limit ahead of the update of its element, which misses two cases: libvirt 9.0 leaves a
// limit in Open vSwitch, and 11.3 ignores a new one on a macvtap network.
func editBandwidth(l *libvirt.Libvirt, dom libvirt.Domain, i domainedit.Interface) error {
	if !i.SetsLimit {
		return nil
	}
	average := *libvirt.NewTypedParamValueUint(uint32(i.Limit / api.MinRate)) //nolint:gosec // at most api.MaxNetworkLimit
	return l.DomainSetInterfaceParameters(dom, i.MAC, []libvirt.TypedParam{
		{Field: libvirt.DomainBandwidthInAverage, Value: average},
		{Field: libvirt.DomainBandwidthOutAverage, Value: average},
	}, affectLive)
}
