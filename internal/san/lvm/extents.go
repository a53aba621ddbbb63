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

	"virtlvm/internal/base/model"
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

func parseSegment(r row) (model.Segment, error) {
	start, startErr := r.bytes("seg_start")
	size, sizeErr := r.bytes("seg_size")
	stripe, stripeErr := r.bytes("stripe_size")
	return model.Segment{Type: r.text("segtype"), Start: start, Size: size, Stripe: stripe, Devices: r.text("devices")}, errors.Join(startErr, sizeErr, stripeErr)
}

// Placement locates the listed volumes of one VG. starts has pe_start of the devices for which the caller knows it.
// It runs LVM only during a pvmove, or if the label of another device cannot be read.
func (l *LVM) Placement(ctx context.Context, vols []model.Volume, starts map[string]int64) (p Placement, err error) {
	p = Placement{map[string]Extent{}, map[string][]Extent{}}
	loc := locator{LVM: l, starts: map[string]int64{}}
	maps.Copy(loc.starts, starts)
	for _, v := range vols {
		var areas []Extent
		var size int64
		p.First[v.LV] = Extent{}
		for _, s := range slices.SortedFunc(slices.Values(v.Segments), func(a, b model.Segment) int { return cmp.Compare(a.Start, b.Start) }) {
			area, err := loc.firstExtent(ctx, v, s)
			if err != nil {
				return Placement{}, err
			}
			if s.Start == 0 {
				p.First[v.LV] = area
			}
			if area.Device != "" && s.Type == "linear" {
				areas, size = append(areas, Extent{area.Device, area.Offset, s.Size}), size+s.Size
			}
		}
		if size == v.Size {
			p.Segments[v.LV] = areas
		}
	}
	return p, nil
}

// locator remembers what it has read about one VG.
type locator struct {
	*LVM
	starts   map[string]int64 // of the first extent, by device
	reported bool             // starts is LVM's complete list
	sources  map[string]string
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

// extentStarts returns the offset of the first extent on each physical volume of a VG.
func (l *LVM) extentStarts(ctx context.Context, vg string) (map[string]int64, error) {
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

func (l *locator) firstExtent(ctx context.Context, v model.Volume, s model.Segment) (none Extent, err error) {
	if strings.HasPrefix(s.Devices, "pvmove") && l.sources == nil {
		if l.sources, err = l.pvmoveSources(ctx, v.VG); err != nil {
			return none, err
		}
	}
	m := firstDevice.FindStringSubmatch(cmp.Or(l.sources[s.Devices], s.Devices))
	if m == nil || v.Origin != "" || v.VGExtentSize == 0 || s.Type != "linear" && s.Type != "striped" {
		return none, nil
	}
	if _, known := l.starts[m[1]]; !known && !l.reported {
		if l.starts[m[1]], err = l.DataStart(ctx, m[1]); err != nil {
			l.reported = true
			l.starts, err = l.extentStarts(ctx, v.VG)
		}
	}
	start, listed := l.starts[m[1]]
	if !listed { // an error, or the VG has changed since the listing
		return none, err
	}
	number, err := strconv.ParseInt(m[2], 10, 64)
	return Extent{m[1], start + number*v.VGExtentSize, cmp.Or(s.Stripe, v.VGExtentSize)}, err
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
