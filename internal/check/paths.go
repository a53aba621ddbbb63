package check

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/lvm"
	"virtlvm/internal/run"
)

// Paths describes how this host reaches the physical volumes of the managed VGs.
type Paths struct {
	// Maps has the multipath devices by PV name.
	Maps map[string]Multipath
	// Twins has the other devices of a SCSI disk that LVM uses directly, by PV name. Fabric is set for such a disk if it
	// is attached through iSCSI or Fibre Channel.
	Twins  map[string][]string
	Fabric map[string]bool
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

func (s *Sources) gatherPaths(ctx context.Context, f *Facts) {
	f.Paths = Paths{Maps: map[string]Multipath{}, Twins: map[string][]string{}, Fabric: map[string]bool{}}
	byWWID := map[string][]lvm.PV{}
	for _, pv := range f.managedPVs() {
		// A partition of a multipath device is "part1-mpath-WWID".
		if _, wwid, ok := strings.Cut(f.dmUUID(pv.Name), "mpath-"); ok {
			byWWID[wwid] = append(byWWID[wwid], pv)
		} else {
			s.gatherDisk(pv.Name, &f.Paths)
		}
	}
	if len(byWWID) == 0 {
		return
	}
	all, err := s.multipaths(ctx)
	for wwid, pvs := range byWWID {
		m, known := all[wwid]
		if !known && err == nil {
			err = fmt.Errorf("multipathd does not manage %s", pvs[0].Name)
		}
		for _, d := range f.Devices.Value {
			if paths, _ := fs.ReadDir(s.Sys, "block/"+d.Kernel+"/slaves"); d.UUID == "mpath-"+wwid {
				m.Total = len(paths)
			}
		}
		for _, pv := range pvs {
			f.Paths.Maps[pv.Name] = m
		}
	}
	f.Paths.Err = err
}

// gatherDisk examines a PV on a SCSI disk or one of its partitions.
func (s *Sources) gatherDisk(pv string, p *Paths) {
	disk := strings.TrimRight(path.Base(pv), "0123456789")
	wwid := func(disk string) string {
		text, _ := fs.ReadFile(s.Sys, "block/"+disk+"/device/wwid")
		return string(text)
	}
	ours := wwid(disk)
	if !strings.HasPrefix(disk, "sd") || ours == "" {
		return
	}
	disks, _ := fs.Glob(s.Sys, "block/sd*")
	for _, other := range disks {
		if other = path.Base(other); other != disk && wwid(other) == ours {
			p.Twins[pv] = append(p.Twins[pv], other)
		}
	}
	device, _ := fs.ReadLink(s.Sys, "block/"+disk)
	p.Fabric[pv] = strings.Contains(device, "/session") || strings.Contains(device, "/rport-")
}

// multipaths queries multipathd for its devices by WWID.
func (s *Sources) multipaths(ctx context.Context) (map[string]Multipath, error) {
	config, err := s.Runner.Run(ctx, run.Cmd{Name: "multipathd", Args: []string{"show", "config", "local"}})
	if err != nil {
		return nil, err
	}
	devices, err := s.Runner.Run(ctx, run.Cmd{Name: "multipathd", Args: []string{"show", "maps", "raw", "format", "%w|%N|%Q|%f"}})
	if err != nil {
		return nil, err
	}
	return parseMultipaths(string(config.Stdout), string(devices.Stdout))
}

// parseMultipaths reads lines of "WWID|active paths|queueing|features". Queueing is "off", "on", "N chk" for N path
// checks, "N sec" while it is in progress, or "-" if only the features decide.
func parseMultipaths(config, devices string) (map[string]Multipath, error) {
	_, rest, _ := strings.Cut(config, "\tpolling_interval ")
	text, _, _ := strings.Cut(rest, "\n")
	interval, err := strconv.Atoi(text)
	if err != nil {
		return nil, fmt.Errorf("multipathd does not report its polling_interval: %w", err)
	}
	all := map[string]Multipath{}
	for line := range strings.Lines(devices) {
		f := strings.Split(strings.TrimSpace(line), "|")
		if len(f) != 4 {
			continue
		}
		var m Multipath
		if m.Active, err = strconv.Atoi(f[1]); err != nil {
			return nil, fmt.Errorf("cannot parse the output of multipathd: %q", line)
		}
		count, unit, _ := strings.Cut(f[2], " ")
		switch m.Queue, _ = strconv.Atoi(count); {
		case unit == "chk":
			m.Queue *= interval
		case count == "on", count == "-" && strings.Contains(f[3], "queue_if_no_path"):
			m.Queue = -1
		}
		all[f[0]] = m
	}
	return all, nil
}

func checkPaths(f *Facts) Result {
	if none, ok := f.needVGs(); !ok {
		return none
	}
	if f.PVs.Err != nil {
		return unknown(f.PVs.Err)
	}
	var found findings
	var good []string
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

// checkQueueing compares multipath's queueing with the 8 x io_timeout after which sanlock gives up a lockspace.
func checkQueueing(f *Facts) Result {
	var found findings
	queues := map[string]bool{}
	for _, pv := range f.managedPVs() {
		m, multipath := f.Paths.Maps[pv.Name]
		limit := 8 * f.Sanlock.Value.Spaces[pv.VG].IOTimeout
		if !multipath || limit == 0 || f.Paths.Err != nil {
			continue
		}
		queues[fmt.Sprintf("%d s", m.Queue)] = true
		fix := fmt.Sprintf("in the overrides section of multipath.conf, set no_path_retry to %d divided by polling_interval", limit)
		switch {
		case m.Queue < 0:
			found.fail(fix, "%s queues I/O indefinitely; if all paths fail, its guests cannot be stopped and the watchdog resets this host", pv.Name)
		case m.Queue > limit:
			found.warn(fix, "%s queues I/O for %d s, but sanlock gives up after %d s; the watchdog may reset this host", pv.Name, m.Queue, limit)
		case m.Queue < limit/2:
			found.warn(fix, "%s queues I/O for only %d s; guests get I/O errors in an outage that sanlock would survive (%d s)", pv.Name, m.Queue, limit)
		}
	}
	if len(queues) == 0 {
		return skip("no sanlock lockspace is on a multipath device that can be queried")
	}
	return found.result("%s", join(slices.Sorted(maps.Keys(queues)), ", "))
}
