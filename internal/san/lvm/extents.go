package lvm

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Extent is the contiguous area of a physical volume in which a logical volume starts. Device is empty if the
// volume has no such area: a thin, RAID or cached volume, a snapshot, or one that pvmove is moving piecemeal.
type Extent struct {
	Device         string
	Offset, Length int64 // bytes
}

// firstDevice matches the first entry of the field "devices": "/dev/sdb(17)".
var firstDevice = regexp.MustCompile(`^(/.+?)\((\d+)\)`)

// Placement locates the volumes of a VG on its physical volumes, by LV name.
type Placement struct {
	First    map[string]Extent   // the start of each volume
	Segments map[string][]Extent // all areas of each linear volume, in order
}

// Placement locates the volumes of a VG. starts is the result of ExtentStarts. A VG that does not exist has no volumes.
func (l *LVM) Placement(ctx context.Context, vg string, starts map[string]int64) (Placement, error) {
	rows, err := l.reportRows(ctx, "lvs", "lv_name,origin,segtype,seg_start,seg_size,stripe_size,vg_extent_size,devices", vg)
	var sources map[string]string
	if err == nil && slices.ContainsFunc(rows, func(r row) bool { return strings.HasPrefix(r.text("devices"), "pvmove") }) {
		sources, err = l.pvmoveSources(ctx, vg)
	}
	if err != nil {
		return Placement{}, err
	}
	p := Placement{map[string]Extent{}, map[string][]Extent{}}
	byStart, other := map[string]map[int64]Extent{}, map[string]bool{}
	for _, r := range rows {
		name := r.text("lv_name")
		area, err := firstExtent(r, cmp.Or(sources[r.text("devices")], r.text("devices")), starts)
		start, startErr := r.bytes("seg_start")
		size, sizeErr := r.bytes("seg_size")
		if err := errors.Join(err, startErr, sizeErr); err != nil {
			return Placement{}, badRow("lvs", err)
		}
		if start == 0 {
			p.First[name] = area
		}
		if byStart[name] == nil {
			byStart[name] = map[int64]Extent{}
		}
		byStart[name][start] = Extent{area.Device, area.Offset, size}
		other[name] = other[name] || area.Device == "" || r.text("segtype") != "linear"
	}
	for name, areas := range byStart {
		if other[name] {
			continue
		}
		for _, start := range slices.Sorted(maps.Keys(areas)) {
			p.Segments[name] = append(p.Segments[name], areas[start])
		}
	}
	return p, nil
}

// pvmoveSources maps the devices of a moving segment, such as "pvmove0(0)", to those of its mirror, the source first.
// That receives all writes until the move ends, unless there are several segments.
func (l *LVM) pvmoveSources(ctx context.Context, vg string) (map[string]string, error) {
	rows, err := l.reportRows(ctx, "lvs", "lv_name,seg_count,devices", vg, "--all")
	sources := map[string]string{}
	for _, r := range rows {
		if name := strings.Trim(r.text("lv_name"), "[]"); strings.HasPrefix(name, "pvmove") && r.text("seg_count") == "1" {
			sources[name+"(0)"] = r.text("devices")
		}
	}
	return sources, err
}

// ExtentStarts returns the offset of the first extent on each physical volume of a VG.
func (l *LVM) ExtentStarts(ctx context.Context, vg string) (map[string]int64, error) {
	pvs, err := l.reportRows(ctx, "vgs", "pv_name,pe_start", vg)
	if err != nil {
		return nil, err
	}
	starts := map[string]int64{}
	for _, r := range pvs {
		if starts[r.text("pv_name")], err = r.bytes("pe_start"); err != nil {
			return nil, badRow("vgs", err)
		}
	}
	return starts, nil
}

func firstExtent(r row, devices string, starts map[string]int64) (Extent, error) {
	m, kind := firstDevice.FindStringSubmatch(devices), r.text("segtype")
	if m == nil || r.text("origin") != "" || kind != "linear" && kind != "striped" {
		return Extent{}, nil
	}
	start, listed := starts[m[1]]
	if !listed { // the VG changed between the two reports
		return Extent{}, nil
	}
	number, numberErr := strconv.ParseInt(m[2], 10, 64)
	size, sizeErr := r.bytes("vg_extent_size")
	stripe, stripeErr := r.bytes("stripe_size")
	return Extent{m[1], start + number*size, cmp.Or(stripe, size)}, errors.Join(numberErr, sizeErr, stripeErr)
}

func (l *LVM) reportRows(ctx context.Context, program, fields, vg string, options ...string) ([]row, error) {
	cmd := reportCmd(program, fields, vg)
	cmd.Args = append(cmd.Args, options...)
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if missing, err := absent(Classify(cmd, res, err)); err != nil || len(missing) > 0 {
		return nil, err
	}
	rep, err := parseReport(program, res.Stdout)
	var rows []row
	for _, part := range rep.Report {
		rows = slices.Concat(rows, part.VG, part.PV, part.LV)
	}
	return rows, err
}
