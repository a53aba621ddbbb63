package rpc

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/libvirt/domain/domainedit"
)

// WriteLimitGroup begins the name of the throttle group of a disk that LimitWrites has limited.
const WriteLimitGroup = domainedit.WriteLimitGroup

const groupName = libvirt.DomainBlockIotuneGroupName

// LimitWrites limits the bytes and requests that a running guest writes to a disk per second, or restores the previous
// settings if both are 0. The guest stays within its own limits, and the definition does not change.
func (v *Virt) LimitWrites(ctx context.Context, uuid, target string, bytes, requests int64) error {
	return v.LimitMigratingWrites(ctx, uuid, target, "", bytes, requests)
}

// LimitMigratingWrites sets a limit during a migration, when libvirt refuses LimitWrites. device is QEMU's name for the
// disk; without it, this is LimitWrites. The limit is not in the guest's XML, so it does not reach the destination.
func (v *Virt) LimitMigratingWrites(ctx context.Context, uuid, target, device string, bytes, requests int64) error {
	return tell(ctx, v, "limit the writes to disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		defer v.lockLimits(dom)()
		return limitWrites(l, dom, target, device, bytes, requests)
	})
}

// limitWrites does the work of LimitMigratingWrites. The caller holds lockLimits.
func limitWrites(l *libvirt.Libvirt, dom libvirt.Domain, target, device string, bytes, requests int64) error {
	disk, isFiltered, err := limitOf(l, dom, target)
	if err != nil {
		return err
	}
	others, err := otherMembers(l, dom, disk)
	if err != nil {
		return err
	}

	for _, change := range withWriteLimit(disk, others, bytes, requests) {
		switch {
		case device == "" && !isFiltered:
			err = l.DomainSetBlockIOTune(dom, change.target, change.parameters(), affectLive)
		case device != "" && change.target == target:
			err = monitorCommand(l, dom, "block_set_io_throttle", change.monitorArguments(device))
		default:
			err = throttle(l, dom, change)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lockLimits admits one change of a guest's disk limits at a time, because each derives them from the present ones.
func (v *Virt) lockLimits(dom libvirt.Domain) (unlock func()) {
	stored, _ := v.o.limiting.LoadOrStore(dom.UUID, &sync.Mutex{})
	mutex := stored.(*sync.Mutex)
	mutex.Lock()
	return mutex.Unlock
}

// throttle sets limits through QEMU's monitor.
func throttle(l *libvirt.Libvirt, dom libvirt.Domain, disk diskLimit) error {
	device, err := deviceOf(l, dom, disk.target)
	if err != nil {
		return err
	}
	return monitorCommand(l, dom, "block_set_io_throttle", disk.monitorArguments(device))
}

// deviceOf returns QEMU's name for a disk.
func deviceOf(l *libvirt.Libvirt, dom libvirt.Domain, target string) (string, error) {
	text, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return "", err
	}
	var doc libvirtxml.Domain
	var devices []struct{ Qdev string }
	if err := errors.Join(doc.Unmarshal(text), monitorQuery(l, dom, "query-block", map[string]any{}, &devices)); err != nil {
		return "", err
	}
	for _, disk := range doc.Devices.Disks {
		for _, d := range devices { // either the alias, or a path that contains it
			if disk.Target.Dev == target && disk.Alias != nil && slices.Contains(strings.Split(d.Qdev, "/"), disk.Alias.Name) {
				return d.Qdev, nil
			}
		}
	}
	return "", fmt.Errorf("QEMU has no device for disk %s", target)
}

// LimitedDisks asks QEMU for the targets of the disks that have either kind of limit. This taints the guest.
func (v *Virt) LimitedDisks(ctx context.Context, uuid string) ([]string, error) {
	const action = "read the write limits of the guest"
	return ask(ctx, v, action, uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (targets []string, _ error) {
		var devices []struct{ Inserted struct{ Group string } }
		err := monitorQuery(l, dom, "query-block", map[string]any{}, &devices)
		for _, d := range devices {
			if saved, limited := strings.CutPrefix(d.Inserted.Group, WriteLimitGroup); limited {
				own, _ := url.ParseQuery(saved) //nolint:errcheck // ioLimit.paced has encoded it
				targets = append(targets, own.Get("disk"))
			}
		}
		return targets, err
	})
}

// limitOf returns the limits that a disk has in QEMU. libvirt refuses those calls for a disk that is filtered by <throttlefilters>.
func limitOf(l *libvirt.Libvirt, dom libvirt.Domain, target string) (_ diskLimit, isFiltered bool, _ error) {
	const most = 32 // REMOTE_DOMAIN_BLOCK_IO_TUNE_PARAMETERS_MAX
	params, _, err := l.DomainGetBlockIOTune(dom, libvirt.OptString{target}, most, affectLive|uint32(libvirt.TypedParamStringOkay))
	if hasCode(err, libvirt.ErrConfigUnsupported) {
		return diskLimit{target: target}, true, nil
	}
	numbers, texts := parameters(params)
	return diskLimit{target, ioLimit{group: texts[groupName], values: numbers}}, false, err
}

// otherMembers returns the disks that the administrator has put into the same group as a disk.
func otherMembers(l *libvirt.Libvirt, dom libvirt.Domain, disk diskLimit) (others []diskLimit, _ error) {
	group := disk.own().group
	if group == "" {
		return nil, nil
	}
	live, err := l.DomainGetXMLDesc(dom, 0)
	if err != nil {
		return nil, err
	}
	targets, err := domainedit.LimitableDisks([]byte(live))
	if err != nil {
		return nil, err
	}

	for _, target := range targets {
		if target == disk.target {
			continue
		}
		other, _, err := limitOf(l, dom, target)
		if err != nil {
			return nil, err
		}
		if other.own().group == group {
			others = append(others, other)
		}
	}
	return others, nil
}
