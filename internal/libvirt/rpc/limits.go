package rpc

import (
	"errors"
	"fmt"

	"github.com/digitalocean/go-libvirt"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/derive"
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

// setDiskLimit replaces all limits of the hard disks, also one that is left from a block job.
func (v *Virt) setDiskLimit(l *libvirt.Libvirt, dom libvirt.Domain, limit api.DiskLimit) error {
	defer v.lockLimits(dom)()
	live, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return err
	}
	targets, err := derive.LimitableDisks([]byte(live))
	if err != nil {
		return err
	}

	wanted := ioLimit{values: map[string]int64{"total_iops_sec": limit.IOPS, "total_bytes_sec": limit.Bytes}}
	var element libvirt.OptString // none removes it
	if limit != (api.DiskLimit{}) {
		wanted.group = derive.DiskLimitGroup
		element = append(element, derive.DiskLimitXML(limit))
	}
	for _, target := range targets {
		if err := l.DomainSetBlockIOTune(dom, target, wanted.parameters(), affectLive); err != nil {
			return fmt.Errorf("disk %s: %w", target, err)
		}
	}
	prefix := libvirt.OptString{derive.DiskLimitPrefix}
	namespace := libvirt.OptString{derive.DiskLimitNamespace}
	return l.DomainSetMetadata(dom, int32(libvirt.DomainMetadataElement), element, prefix, namespace, libvirt.DomainAffectLive)
}

// editBandwidth gives a present interface its limit ahead of the update of its element, which misses two cases: libvirt 9.0 leaves a
// limit in Open vSwitch, and 11.3 ignores a new one on a macvtap network.
func editBandwidth(l *libvirt.Libvirt, dom libvirt.Domain, i derive.Interface) error {
	if !i.SetsLimit {
		return nil
	}
	average := *libvirt.NewTypedParamValueUint(uint32(i.Limit / api.MinRate)) //nolint:gosec // at most api.MaxNetworkLimit
	return l.DomainSetInterfaceParameters(dom, i.MAC, []libvirt.TypedParam{
		{Field: libvirt.DomainBandwidthInAverage, Value: average},
		{Field: libvirt.DomainBandwidthOutAverage, Value: average},
	}, affectLive)
}
