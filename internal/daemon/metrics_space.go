package daemon

import (
	"cmp"
	"context"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/engine/status"
)

// surveySpace returns the pass that keeps the capacity in status and metrics current, and logs its warnings.
func (d *Daemon) surveySpace() task.Pass {
	const shortestPause = 5 * time.Second
	warned := map[string]bool{}
	return func(ctx context.Context) time.Duration {
		d.Engine.Reporter.SurveySpace(task.TickView(ctx))
		for _, g := range d.Engine.Reporter.Spaces() {
			p := cmp.Or(g.Problem(), g.Metadata.Problem(g.Name))
			if p != nil && !warned[g.Name] {
				d.Log.Warn("problem", "topic", "capacity", "problem", p.Condition())
			}
			warned[g.Name] = p != nil
		}
		return task.UntilTick(ctx, max(shortestPause, d.Config().Reconcile.Interval))
	}
}

// space reports the capacity of the VGs and their thin volumes.
func (s scrape) space(from *status.Reporter) {
	size := s.gauges("virtlvm_vg_size_bytes", "Size of a volume group.", "vg")
	free := s.gauges("virtlvm_vg_free_bytes", "Free space of a volume group, including its reserve.", "vg")
	reserve := s.gauges("virtlvm_vg_reserve_bytes", "Space that only existing thin volumes may take.", "vg")
	overcommit := s.gauges("virtlvm_vg_overcommit_ratio", "Size of all volumes when full, divided by that of the volume group.", "vg")
	low := s.gauges("virtlvm_vg_low_space", "1 while thin volumes may soon fill the volume group.", "vg")
	metadata := s.gauges("virtlvm_vg_metadata_size_bytes", "Largest size that the LVM metadata of a volume group can have.", "vg")
	metadataFree := s.gauges("virtlvm_vg_metadata_free_bytes", "Space by which the LVM metadata of a volume group can grow.", "vg")
	virtual := s.gauges("virtlvm_volume_virtual_bytes", "Size of a thin volume as its guest sees it.", "volume")
	allocated := s.gauges("virtlvm_volume_allocated_bytes", "Space that a thin volume takes in its volume group.", "volume")
	used := s.gauges("virtlvm_volume_used_bytes", "Data and metadata in the image of a thin volume.", "volume")
	for _, g := range from.Spaces() {
		size.WithLabelValues(g.Name).Set(float64(g.Size))
		free.WithLabelValues(g.Name).Set(float64(g.Free))
		reserve.WithLabelValues(g.Name).Set(float64(g.Reserve()))
		overcommit.WithLabelValues(g.Name).Set(g.Overcommit())
		low.WithLabelValues(g.Name).Set(flag(g.Problem() != nil))
		metadata.WithLabelValues(g.Name).Set(float64(g.Metadata.Limit))
		metadataFree.WithLabelValues(g.Name).Set(float64(g.Metadata.Free))
		for _, v := range from.ThinVolumes(g.Name) {
			virtual.WithLabelValues(v.Name).Set(float64(v.VirtualSize))
			allocated.WithLabelValues(v.Name).Set(float64(v.Size))
			if v.Used > 0 {
				used.WithLabelValues(v.Name).Set(float64(v.Used))
			}
		}
	}
}
