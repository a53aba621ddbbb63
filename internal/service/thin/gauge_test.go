package thin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/capacity"
)

func TestGrowthKeepsAheadOfASuddenFastWriter(t *testing.T) {
	const virtual, perTick, tick = 1 << 40, 200 << 20, 100 * time.Millisecond // 2 GB/s
	step := capacity.Policy{}.Headroom(virtual, 10*virtual)
	g := gauge{virtual: virtual, step: step, size: step, vgFree: 10 * virtual, latency: time.Second}
	for now, end := time.Unix(0, 0), int64(mebibyte); end < virtual/2; {
		ticks, size := 1, g.size
		if g.record(now, end); g.low() {
			ticks, size = int(g.latency/tick), g.target(0)
		}
		now, end = now.Add(time.Duration(ticks)*tick), end+int64(ticks)*perTick
		require.LessOrEqual(t, end, g.size, "the guest pauses")
		g.size = size
	}
}
