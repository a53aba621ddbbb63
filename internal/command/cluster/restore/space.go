package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

// volume is one that a guest gets. Sizes are in bytes.
type volume struct {
	vg   string
	size int64
	thin bool
	data int64 // the most that a thin one contains
}

// mostData returns an upper bound for the data of a disk.
func (g saved) mostData(d backupdir.Disk) (total int64) {
	load := func(id string) (backupdir.Manifest, error) {
		e, _ := g.recent.Find(id)
		return e.Manifest, e.Problem
	}
	if err := backupdir.Walk(g.Manifest, d, load, func(_ backupdir.Manifest, d backupdir.Disk) { total += d.DataSize() }); err != nil {
		return d.VirtualSize
	}
	return min(total, d.VirtualSize)
}

// reserve reports whether the volumes of a guest are sure to fit beside those of the guests with a higher priority.
func (p *planner) reserve(ctx context.Context, volumes []volume) (fits bool) {
	// The margin covers the tables and keys of an image, rounding, and the guest's record.
	const (
		tableShare = 1024
		keys       = 16 << 20
		extents    = 2
	)
	fits = true
	for _, v := range volumes {
		g, err := p.Engine.Space(ctx, v.vg)
		if err != nil {
			api.Warn(ctx, api.WarnNotChecked, "", "the free space in %s is unknown: %v", v.vg, err)
			return false
		}
		need := v.size
		if v.thin {
			need = g.ThinSize(v.size, v.data)
		}
		p.space[v.vg] += need + v.size/tableShare + keys + extents*g.Extent
		if p.space[v.vg] > g.Available() {
			fits = false
			api.Warn(ctx, api.WarnOther, "",
				"%s has %s, which may not be enough for all guests, so those with the lowest priority may fail",
				v.vg, api.FormatSize(g.Available()))
		}
	}
	return fits
}
