package locking

import (
	"context"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/engine/hold"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Whichever LVM command blocks on one VG, repeated passes keep adopting and converting in another.
func TestSlowVGDoesNotDelayOthers(t *testing.T) {
	suite.Ordinary(t)
	for _, slow := range []string{"^lvchange .*vg_san", "^read header vg_san", "^lvs .*vg_san", "^vgs "} {
		t.Run(slow, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, h := one(t)
				h.StopDaemon()
				var armed, blocked atomic.Bool
				resume, match := make(chan struct{}), regexp.MustCompile(slow)
				defer close(resume)
				c.At.Set(func(_ context.Context, _ *cluster.Daemon, p cluster.Point) {
					if armed.Load() && match.MatchString(p.What) {
						blocked.Store(true)
						<-resume
					}
				})
				secondVG(t, c)
				if strings.HasPrefix(slow, "^lvs") || strings.HasPrefix(slow, "^vgs") { // they run only if the headers cannot be read
					cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Tool: san.ToolRead, Match: "vg_san"})
				}
				h.StartDaemon()
				cluster.Define(t, h, "vm2", 2, cluster.Disk{Path: "/dev/vg_two/data"})
				require.NoError(t, h.Virt.Start(ctx, "vm1"))
				require.NoError(t, h.Virt.Start(ctx, "vm2"))
				downgrade := func(volume string) {
					_, err := h.Run("lvchange", "-asy", volume)
					require.NoError(t, err)
				}
				armed.Store(true)
				downgrade("vg_san/vm1")
				time.Sleep(2 * time.Minute)
				require.True(t, blocked.Load())

				for range 3 {
					downgrade("vg_two/data")
					h.Engine().Update(func(tx *hold.Tx) { // only adoption brings the hold back
						for held := range tx.All() {
							if held.VG() == "vg_two" {
								tx.Delete(held)
							}
						}
					})
					time.Sleep(time.Minute + time.Second)
					require.Equal(t, "ex", h.LVM.LockMode("vg_two", "data"))
					downgrade("vg_two/data")
					h.Engine().Kick()
					time.Sleep(time.Second)
					require.Equal(t, "ex", h.LVM.LockMode("vg_two", "data"))
				}
			})
		})
	}
}
