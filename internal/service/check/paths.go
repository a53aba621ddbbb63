package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

// Paths describes how this host reaches the physical volumes of the managed VGs.
type Paths struct {
	// Maps has the multipath devices by PV name.
	Maps map[string]Multipath
	// Twins has the other devices of a SCSI disk that LVM uses directly, by PV name. Fabric is set for such a disk if it
	// is attached through iSCSI or Fibre Channel.
	Twins  map[string][]string
	Fabric map[string]bool
	// FailedNVMe describes the paths of native NVMe multipath that do not work.
	FailedNVMe []string
	// NVMe has the fabric controllers by PV name.
	NVMe map[string]lun.NVMeFabric
	// Backends has the DRBD and RBD devices below each PV, by its name.
	Backends map[string]lun.Backend
	// Err is set if multipathd cannot be queried although there are multipath devices.
	Err error
}

// Multipath is a multipath device.
type Multipath struct {
	Active, Total int // paths
	// Queue is the time for which I/O is queued when no path is left, in seconds; negative if unlimited.
	Queue int
}

func (f *Facts) managedPVs() (all []lvm.PV) {
	for _, c := range f.managed() {
		for _, pv := range f.PVs.Value {
			if pv.VG == c.VG.Name {
				all = append(all, pv)
			}
		}
	}
	return all
}

func checkPaths(f *Facts) Result {
	if f.PVs.Err != nil {
		return unknown(f.PVs.Err)
	}
	var found findings
	var good []string
	for _, failed := range f.Paths.FailedNVMe {
		found.warn("restore the path; see 'nvme list-subsys'", "%s", failed)
	}
	for _, pv := range f.managedPVs() {
		const useMultipath = "enable multipathd, and let LVM use only the multipath device (see lvmdevices(8))"
		switch m, multipath := f.Paths.Maps[pv.Name]; {
		case pv.Missing:
			found.fail("check the zoning and LUN mapping, and add the device with 'lvmdevices --adddev' if this host has a devices file",
				"%s has a physical volume that this host does not see; guests with volumes on it cannot start here", pv.VG)
		case len(f.Paths.Twins[pv.Name]) > 0:
			found.fail(useMultipath, "LVM uses only the path %s of %s, although %s leads to the same LUN", pv.Name, pv.VG, join(f.Paths.Twins[pv.Name], ", "))
		case f.Paths.Fabric[pv.Name]:
			found.warn("add a second path, "+useMultipath, "%s of %s has a single path", pv.Name, pv.VG)
		case f.Paths.NVMe[pv.Name].Controllers == 1:
			found.warn("connect a second controller; see 'nvme list-subsys'", "%s of %s has a single path", pv.Name, pv.VG)
		case !multipath:
		case f.Paths.Err != nil:
			found.warn("see 'multipath -ll'", "the paths of %s cannot be determined: %s", pv.Name, f.Paths.Err)
		case m.Active < max(m.Total, 2):
			found.warn("restore or add a path; see 'multipath -ll'", "%s of %s has %d of %d paths working", pv.Name, pv.VG, m.Active, m.Total)
		default:
			good = append(good, fmt.Sprintf("%s: %d paths", pv.Name, m.Active))
		}
	}
	return found.result("%s", join(good, ", "))
}

// checkQueueing compares the queueing of each PV with the 8 x io_timeout after which sanlock gives up a lockspace.
func checkQueueing(f *Facts) Result {
	var found findings
	queues := map[string]bool{}
	for _, pv := range f.managedPVs() {
		timing := f.timing(pv.VG)
		limit := timing.Patience()
		isShortened := timing.Watchdog < lease.DefaultWatchdogTimeout
		queue, fix := f.Paths.queueing(pv.Name, limit)
		if fix == "" || limit == 0 {
			continue
		}
		queues[fmt.Sprintf("%d s", queue)] = true
		switch {
		case queue < 0:
			found.fail(fix, "%s queues I/O indefinitely; if all paths fail, its guests cannot be stopped and the watchdog resets this host", pv.Name)
		case isShortened && queue >= timing.Expiry():
			found.fail(fix, "%s queues I/O for %d s, but the watchdog fires after %d s; if all paths fail, it resets this host",
				pv.Name, queue, timing.Expiry())
		case queue > limit:
			found.warn(fix, "%s queues I/O for %d s, but sanlock gives up after %d s; the watchdog may reset this host", pv.Name, queue, limit)
		case queue < limit/2:
			const format = "%s queues I/O for only %d s; guests get I/O errors in an outage that sanlock would survive (%d s)"
			found.warn(fix, format, pv.Name, queue, limit)
		}
	}
	if len(queues) == 0 {
		return skip("no sanlock lockspace is on a multipath device, an NVMe fabric or an RBD image that can be queried")
	}
	return found.result("%s", join(slices.Sorted(maps.Keys(queues)), ", "))
}

// queueing returns the seconds for which a PV queues I/O, and how to change them to limit. fix is empty if they are unknown.
func (p Paths) queueing(pv string, limit int) (seconds int, fix string) {
	if nvme := p.NVMe[pv]; nvme.Controllers > 0 {
		return nvme.Queue, fmt.Sprintf("set fast_io_fail_tmo to %d for each of its NVMe controllers", limit)
	}
	if m, multipath := p.Maps[pv]; multipath && p.Err == nil {
		return m.Queue, fmt.Sprintf("in the overrides section of multipath.conf, set no_path_retry to %d divided by polling_interval", limit)
	}
	for _, image := range p.Backends[pv].Images {
		if image.Err == nil {
			const format = "run '%s', remove any other osd_request_timeout from /etc/ceph/rbdmap, then drain and reboot each host"
			return cmp.Or(image.Timeout, -1), fmt.Sprintf(format, image.TimeoutCommand(limit))
		}
	}
	return 0, ""
}
