package lvm

import (
	"context"
	"errors"
	"slices"
)

// Layout describes where a volume group is stored.
type Layout struct {
	VG
	PVs    []string
	Leases Extent // start of the sanlock lease volume; Device is empty if it was not found
}

// Layouts lists all volume groups without taking locks, including shared ones on a host that does not use lvmlockd
// yet. With allDevices it ignores the devices file.
func (l *LVM) Layouts(ctx context.Context, allDevices bool) ([]Layout, error) {
	cmd := reportCmd("pvs", vgFields+",pv_name,pe_start,pvseg_start,lv_name,seg_start")
	cmd.Args = append(cmd.Args, "--shared", "--foreign", "--nolocking")
	if allDevices {
		cmd.Args = append(cmd.Args, "--devicesfile", "")
	}
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	rep, err := parseReport("pvs", res.Stdout)
	if err != nil {
		return nil, err
	}
	var layouts []Layout
	for _, part := range rep.Report {
		for _, r := range part.PV {
			if layouts, err = addSegment(layouts, r); err != nil {
				return nil, badRow("pvs", err)
			}
		}
	}
	return layouts, nil
}

func addSegment(layouts []Layout, r row) ([]Layout, error) {
	if r.text("vg_name") == "" {
		return layouts, nil
	}
	vg, err := parseVG(r)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(layouts, func(l Layout) bool { return l.UUID == vg.UUID })
	if i < 0 {
		i, layouts = len(layouts), append(layouts, Layout{VG: vg})
	}
	layout, pv := &layouts[i], r.text("pv_name")
	if !slices.Contains(layout.PVs, pv) {
		layout.PVs = append(layout.PVs, pv)
	}
	if r.text("lv_name") != "[lvmlock]" || r.text("seg_start") != "0" {
		return layouts, nil
	}
	start, startErr := r.bytes("pe_start")
	extent, extentErr := r.bytes("pvseg_start")
	layout.Leases = Extent{pv, start + extent*vg.ExtentSize, vg.ExtentSize}
	return layouts, errors.Join(startErr, extentErr)
}
