package check

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/lvm"
)

func (s *Sources) gatherPaths(ctx context.Context, f *Facts) {
	f.Paths = Paths{Maps: map[string]Multipath{}, Twins: map[string][]string{}, Fabric: map[string]bool{}}
	f.Paths.NVMe = map[string]lun.NVMeFabric{}
	f.Paths.Backends = map[string]lun.Backend{}
	byWWID := map[string][]lvm.PV{}
	for _, pv := range f.managedPVs() {
		f.Paths.Backends[pv.Name] = lun.BackendOf(s.Sys, s.kernelName(f, pv.Name))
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
			if d.UUID == "mpath-"+wwid {
				paths, _ := fs.ReadDir(s.Sys, "block/"+d.Kernel+"/slaves") //nolint:errcheck // not every device has it
				m.Total = len(paths)
			}
		}
		for _, pv := range pvs {
			f.Paths.Maps[pv.Name] = m
		}
	}
	f.Paths.Err = err
}

// gatherDisk examines a PV on an NVMe namespace, a SCSI disk or one of its partitions.
func (s *Sources) gatherDisk(pv string, p *Paths) {
	for _, nvme := range lun.NVMePaths(s.Sys, pv, 0) {
		if nvme.State != lun.NVMeLive {
			p.FailedNVMe = append(p.FailedNVMe, fmt.Sprintf("the path %s of %s is %s", nvme.Device, pv, nvme.State))
		}
	}
	p.NVMe[pv] = lun.NVMeFabricOf(s.Sys, pv)
	disk := strings.TrimRight(path.Base(pv), "0123456789")
	wwid := func(disk string) string {
		text, _ := fs.ReadFile(s.Sys, "block/"+disk+"/device/wwid") //nolint:errcheck // not every device has it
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
	device, _ := fs.ReadLink(s.Sys, "block/"+disk) //nolint:errcheck // not every device has it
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
		switch m.Queue, _ = strconv.Atoi(count); { //nolint:errcheck // "off" counts as 0
		case unit == "chk":
			m.Queue *= interval
		case count == "on", count == "-" && strings.Contains(f[3], "queue_if_no_path"):
			m.Queue = -1
		}
		all[f[0]] = m
	}
	return all, nil
}
