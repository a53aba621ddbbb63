package hosts

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// fillDisk fails the journal of a host and its note of the guest db, until the host opens its reserve.
func fillDisk(f *rig.Fleet, h *cluster.Host) {
	synctest.Wait()
	note := filepath.Join(model.DirRegistry.Path(h.Node().Config().Paths.StateDir), cluster.UUID(3)+".json")
	require.NoError(f.T, os.Remove(note))
	require.NoError(f.T, os.Mkdir(note, 0o700))
	h.DiskFull.Store(true)

	opened, ended := h.Node().Reserve.Opened, f.T.Context().Done()
	for len(opened) > 0 {
		<-opened
	}
	go func() {
		select {
		case <-opened:
			assert.NoError(f.T, os.Remove(note))
			h.DiskFull.Store(false)
		case <-ended:
		}
	}()
}

func TestAGuestIsRestartedDespiteAFullDisk(t *testing.T) {
	suite.Sweep(t)
	failures := map[string]func(*rig.Fleet){
		"panic": func(f *rig.Fleet) {
			fillDisk(f, f.A)
			require.NoError(f.T, f.A.Virt.Panic(ctx, "db"))
		},
		"watchdog": func(f *rig.Fleet) {
			g, err := f.A.Node().Deps().Local().Running("db")
			require.NoError(f.T, err)
			fillDisk(f, f.A)
			f.A.Node().Mishaps.Add(rpc.Mishap{Guest: g.Name, UUID: g.UUID, ID: g.ID, Watchdog: "reset"})
		},
		"crash": func(f *rig.Fleet) {
			fillDisk(f, f.A)
			require.NoError(f.T, f.A.Virt.Crash(ctx, "db"))
		},
		"crash, and the only other host is full": func(f *rig.Fleet) {
			f.Must(api.KindHAEnable, api.HAArgs{Guest: "db", Hosts: &[]string{"kvm-a", "kvm-b"}})
			time.Sleep(time.Minute)
			f.A.Unguarded.Store(true)
			fillDisk(f, f.Hosts[1])
			require.NoError(f.T, f.A.Virt.Crash(ctx, "db"))
		},
		"lost LUN": func(f *rig.Fleet) {
			onSecondLUN(f, "db")
			fillDisk(f, f.A)
			setLUN(f, san.LUNFails, f.A)
		},
	}
	for name, fail := range failures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
				f.Calls("")
				fail(f)
				time.Sleep(3 * time.Minute)
				started, _ := f.Calls("started")
				assert.Equal(t, []string{"db"}, started, f.Problems())
				assert.Contains(t, f.Places(), "db")
			})
		})
	}
}
