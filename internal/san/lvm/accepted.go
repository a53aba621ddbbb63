package lvm

import (
	"context"
	"fmt"
	"regexp"
	"strings"
)

// Accepted is a device that passes LVM's filters and devices file, or a PV that is missing.
type Accepted struct {
	Device string // "" for a missing PV
	PV     string // UUID; "" if the device is not a PV
	VG     string // "" if it is not in a VG
}

// expectedWarning matches the warnings about a PV that the report or the metadata shows as missing.
var expectedWarning = regexp.MustCompile(
	`^WARNING: (Couldn't find device with uuid |VG \S+ (is missing PV|was missing PV|was previously updated while PV) )`)

// AcceptedDevices lists the devices that LVM uses or would use, with one pvs that takes no lock. It fails if LVM warns of
// anything but a missing PV, such as duplicates or inconsistent metadata.
func (l *LVM) AcceptedDevices(ctx context.Context) ([]Accepted, error) {
	cmd := reportCmd("pvs", "pv_name,pv_uuid,vg_name")
	cmd.Args = append(cmd.Args, "--all", "--nolocking")
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(res.Stderr)) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "WARNING") && !expectedWarning.MatchString(line) {
			return nil, fmt.Errorf("pvs printed %q", line)
		}
	}
	rep, err := parseReport("pvs", res.Stdout)
	if err != nil {
		return nil, err
	}
	var all []Accepted
	for _, part := range rep.Report {
		for _, r := range part.PV {
			device, err := r.need("pv_name")
			if err != nil {
				return nil, badRow("pvs", err)
			}
			if device == unknownDevice {
				device = ""
			}
			all = append(all, Accepted{Device: device, PV: r.text("pv_uuid"), VG: r.text("vg_name")})
		}
	}
	return all, nil
}
