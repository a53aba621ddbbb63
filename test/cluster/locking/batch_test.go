package locking

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// crowd runs a test in simulated time with n guests, g0 and so on, each with two volumes and a common template.
// Every lvchange takes 3 s.
func crowd(t *testing.T, n int, test func(t *testing.T, a, b *cluster.Host, all func(func(guest string) error) map[string]error)) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster.NewWith(t, cluster.Options{Hosts: []string{"kvm-a", "kvm-b"}, Timeout: time.Minute, Patience: time.Minute, Memory: true})
		a, b := c.Hosts["kvm-a"], c.Hosts["kvm-b"]
		_, err := c.SAN.AddLV("vg_san", san.LVSpec{Name: "base", Tags: []string{model.TagShared}})
		require.NoError(t, err)
		for i := range n {
			name := fmt.Sprint("g", i)
			cluster.AddVolumes(t, c, name, name+"data")
			cluster.Define(t, a, name, i+1, cluster.Disk{Path: name}, cluster.Disk{Path: name + "data"},
				cluster.Disk{Path: "base", Extra: "<readonly/>"})
		}
		a.StartDaemon()
		b.StartDaemon()
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "lvchange", For: 3 * time.Second})
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "lvs", For: 100 * time.Millisecond})
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: san.ToolRead, For: time.Millisecond})
		cluster.AddFault(t, c, san.Fault{Kind: san.FaultHang, Tool: "lvmlockctl", For: 30 * time.Millisecond})
		test(t, a, b, func(do func(string) error) map[string]error {
			a.Programs.Take()
			var wg sync.WaitGroup
			errs := make([]error, n)
			for i := range n {
				wg.Go(func() { errs[i] = do(fmt.Sprint("g", i)) })
				time.Sleep(time.Millisecond)
			}
			wg.Wait()
			failed := map[string]error{}
			for i, err := range errs {
				if err != nil {
					failed[fmt.Sprint("g", i)] = err
				}
			}
			return failed
		})
	})
}

func TestSimultaneousOperationsAreBatched(t *testing.T) {
	suite.Ordinary(t)
	crowd(t, 12, func(t *testing.T, a, b *cluster.Host, all func(func(string) error) map[string]error) {
		require.Empty(t, all(func(guest string) error { return a.Virt.Start(ctx, guest) }))
		ran := a.Programs.Take()
		assert.Equal(t, 2, ran["lvchange"], "one for each lock mode")
		assert.Less(t, ran["lvs"], 12)

		require.Empty(t, all(func(guest string) error {
			return fakevirt.Migrate(ctx, a.Virt, b.Virt, guest, fakevirt.MigrateOptions{})
		}))
		assert.LessOrEqual(t, a.Programs.Take()["lvchange"], 6, "conversions and releases")
		time.Sleep(time.Minute)
		assert.LessOrEqual(t, b.Programs.Take()["lvchange"], 7, "activations and conversions")

		require.Empty(t, all(func(guest string) error { return b.Virt.Destroy(ctx, guest) }))
		assert.LessOrEqual(t, b.Programs.Take()["lvchange"], 2)
	})
}

func TestBatchRechecksContent(t *testing.T) {
	suite.Ordinary(t)
	crowd(t, 4, func(t *testing.T, a, b *cluster.Host, all func(func(string) error) map[string]error) {
		r := &rig.Rig{T: t}
		tagged := make(chan error)
		go func() { // takes effect after the guests' listing, and before their lvchange
			_, err := b.LVM.Runner().Run(ctx, lvm.TagAllCmd([]string{"vg_san/g2"}, []string{model.TagSuperseded}, nil))
			tagged <- err
		}()
		failed := all(func(guest string) error { return a.Virt.Start(ctx, guest) })
		require.NoError(t, <-tagged)
		require.Len(t, failed, 1)
		require.ErrorContains(t, failed["g2"], model.TagSuperseded)
		assert.Equal(t, "off", r.State(a, "vg_san/g2data"))
	})
}

func TestRefusalDoesNotFailItsBatch(t *testing.T) {
	suite.Ordinary(t)
	crowd(t, 8, func(t *testing.T, a, b *cluster.Host, all func(func(string) error) map[string]error) {
		cluster.Define(t, b, "holder", 99, cluster.Disk{Path: "g2data"})
		require.NoError(t, b.Virt.Start(ctx, "holder"))
		cluster.AddFault(t, a.Cluster, san.Fault{Kind: san.FaultActivate, Volume: "vg_san/g4"})
		cluster.Define(t, a, "g6", 7, cluster.Disk{Path: "g6"}, cluster.Disk{Path: "g0"})
		failed := all(func(guest string) error { return a.Virt.Start(ctx, guest) })
		require.Len(t, failed, 3)
		require.ErrorContains(t, failed["g2"], "vg_san/g2data is held exclusively by kvm-b")
		require.ErrorContains(t, failed["g4"], "g4")
		require.ErrorContains(t, failed["g6"], "by guest g0")
		r := &rig.Rig{T: t}
		for lv, want := range map[string]string{
			"g0": "ex", "g2": "off", "g3data": "ex", "g4": "off", "g4data": "off", "g6": "off", "g7": "ex", "base": "sh",
		} {
			assert.Equal(t, want, r.State(a, "vg_san/"+lv), lv)
		}
	})
}
