package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/digitalocean/go-libvirt"
	"libvirt.org/go/libvirtxml"
)

// WriteLimitGroup begins the name of the throttle group of a disk that LimitWrites has limited. The rest encodes the disk's
// previous settings as a query string, so that any daemon can restore them from the running guest alone.
const WriteLimitGroup = "virtlvm-limit-1?"

const groupName = libvirt.DomainBlockIotuneGroupName

// LimitWrites limits the bytes and requests that a running guest writes to a disk per second, or restores the previous
// settings if both are 0. The definition does not change.
func (v *Virt) LimitWrites(ctx context.Context, uuid, target string, bytes, requests int64) error {
	return tell(ctx, v, "limit the writes to disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		now, filtered, err := ioLimits(l, dom, target)
		if err != nil {
			return err
		}
		if !filtered {
			return l.DomainSetBlockIOTune(dom, target, withWriteLimit(now, target, bytes, requests), uint32(libvirt.DomainAffectLive))
		}
		device, err := deviceOf(l, dom, target)
		if err != nil {
			return err
		}
		return throttle(l, dom, device, withWriteLimit(now, target, bytes, requests))
	})
}

// LimitMigratingWrites sets a limit during a migration, when libvirt refuses LimitWrites. device is QEMU's name for the
// disk. The limit is not in the guest's XML, so it does not reach the destination.
func (v *Virt) LimitMigratingWrites(ctx context.Context, uuid, target, device string, bytes, requests int64) error {
	return tell(ctx, v, "limit the writes to disk "+target, uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		now, _, err := ioLimits(l, dom, target)
		if err != nil {
			return err
		}
		return throttle(l, dom, device, withWriteLimit(now, target, bytes, requests))
	})
}

// throttle sets limits through QEMU's monitor.
func throttle(l *libvirt.Libvirt, dom libvirt.Domain, device string, limits []libvirt.TypedParam) error {
	n, text := parameters(limits)
	return monitorCommand(l, dom, "block_set_io_throttle", map[string]any{
		"id": device, "group": text[groupName],
		"bps": 0, "bps_rd": n["read_bytes_sec"], "bps_wr": n["write_bytes_sec"],
		"iops": 0, "iops_rd": n["read_iops_sec"], "iops_wr": n["write_iops_sec"],
	})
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
	return ask(ctx, v, "read the write limits of the guest", uuid, writeSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (targets []string, _ error) {
		var devices []struct{ Inserted struct{ Group string } }
		err := monitorQuery(l, dom, "query-block", map[string]any{}, &devices)
		for _, d := range devices {
			if saved, limited := strings.CutPrefix(d.Inserted.Group, WriteLimitGroup); limited {
				own, _ := url.ParseQuery(saved) //nolint:errcheck // withWriteLimit has encoded it
				targets = append(targets, own.Get("disk"))
			}
		}
		return targets, err
	})
}

// ioLimits returns the <iotune> of a disk. libvirt refuses those calls for a disk that is filtered by <throttlefilters>.
func ioLimits(l *libvirt.Libvirt, dom libvirt.Domain, target string) (now []libvirt.TypedParam, filtered bool, err error) {
	const most = 32 // REMOTE_DOMAIN_BLOCK_IO_TUNE_PARAMETERS_MAX
	now, _, err = l.DomainGetBlockIOTune(dom, libvirt.OptString{target}, most, uint32(libvirt.DomainAffectLive)|uint32(libvirt.TypedParamStringOkay))
	if hasCode(err, libvirt.ErrConfigUnsupported) {
		none := *libvirt.NewTypedParamValueUllong(0)
		return []libvirt.TypedParam{{Field: "write_bytes_sec", Value: none}, {Field: "write_iops_sec", Value: none}}, true, nil
	}
	return now, false, err
}

// ownLimits returns the settings that the administrator has given a disk.
func ownLimits(now []libvirt.TypedParam) url.Values {
	numbers, text := parameters(now)
	if saved, limited := strings.CutPrefix(text[groupName], WriteLimitGroup); limited {
		own, _ := url.ParseQuery(saved) //nolint:errcheck // withWriteLimit has encoded it
		return own
	}
	own := url.Values{}
	for name, n := range numbers {
		if n != 0 {
			own.Set(name, strconv.FormatInt(n, 10))
			own.Set(groupName, text[groupName])
		}
	}
	return own
}

func withWriteLimit(now []libvirt.TypedParam, target string, bytes, requests int64) (params []libvirt.TypedParam) {
	own := ownLimits(now)
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(own.Get(name), 10, 64) //nolint:errcheck // an absent value counts as 0
		return n
	}
	group, value := own.Get(groupName), number
	if bytes > 0 {
		limits := map[string]int64{}
		for unit, limit := range map[string]int64{"_bytes_sec": bytes, "_iops_sec": requests} { // a total excludes the other two
			limits["read"+unit] = cmp.Or(number("read"+unit), number("total"+unit))
			limits["write"+unit] = min(limit, cmp.Or(number("write"+unit), number("total"+unit), limit))
		}
		own.Set("disk", target)
		group, value = WriteLimitGroup+own.Encode(), func(name string) int64 { return limits[name] }
	}
	for _, p := range now {
		if p.Field != groupName {
			params = append(params, libvirt.TypedParam{Field: p.Field, Value: *libvirt.NewTypedParamValueUllong(uint64(max(value(p.Field), 0)))})
		}
	}
	if group != "" {
		params = append(params, libvirt.TypedParam{Field: groupName, Value: *libvirt.NewTypedParamValueString(group)})
	}
	return params
}
