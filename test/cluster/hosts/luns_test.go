package hosts

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// onSecondLUN moves volumes there, and lets the hosts notice the LUN.
func onSecondLUN(f *rig.Fleet, lvs ...string) {
	require.NoError(f.T, f.Cluster.SAN.PlaceOnSecondLUN("vg_san", lvs...))
	time.Sleep(90 * time.Second)
}

func setLUN(f *rig.Fleet, to san.LUNState, hosts ...*cluster.Host) {
	for _, h := range hosts {
		require.NoError(f.T, h.LVM.SetLUN("vg_san", to))
	}
}

func TestGuestRestartsWhereItsLUNWorks(t *testing.T) {
	suite.Sweep(t)
	for name, lvs := range map[string][]string{"disk": {"db"}, "disk and record": {"db", model.RecordLV(cluster.UUID(3))}} {
		t.Run(name, func(t *testing.T) {
			rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
				onSecondLUN(f, lvs...)
				f.Calls("")
				setLUN(f, san.LUNFails, f.A, f.Hosts[1])
				time.Sleep(3 * time.Minute)

				assert.Equal(t, []string{"db"}, f.GuestsOn(f.Hosts[2]), f.Problems())
				started, _ := f.Calls("prepare")
				assert.Equal(t, []string{"db"}, slices.Compact(started), "no other guest")
				assert.Contains(t, rig.ProblemsOf(f.A), "kvm-a cannot use LUN")
				var states []string
				for _, h := range haStatus(f).Hosts {
					states = append(states, h.State)
				}
				last := api.HAHostUnprotected
				if readsNoRecord := len(lvs) > 1; readsNoRecord {
					last = api.Unknown
				}
				assert.Equal(t, []string{api.HAHostDegraded, api.HAHostDegraded, last}, states)

				setLUN(f, san.LUNWorks, f.Hosts...)
				time.Sleep(2 * time.Minute)
				assert.NotContains(t, rig.ProblemsOf(f.A), "vg_san")
				f.Must(api.KindGuestMigrate, api.MigrateArgs{Guest: "db", To: "kvm-a"})
			})
		})
	}
}

func TestGuestStaysUnlessARestartGivesItItsDisk(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		onSecondLUN(f, "db")
		f.Calls("")
		untouched := func(event string) {
			time.Sleep(2 * time.Minute)
			guests, _ := f.Calls("release")
			require.Empty(t, guests, event)
		}
		setLUN(f, san.LUNAbsent, f.A)
		untouched("its device still works")

		setLUN(f, san.LUNFails, f.A)
		time.Sleep(20 * time.Second)
		setLUN(f, san.LUNWorks, f.A)
		untouched("the fault was short")

		setLUN(f, san.LUNFails, f.Hosts...)
		untouched("no host has the LUN")
		assert.Contains(t, rig.ProblemsOf(f.A), "volume vg_san/db of HA guest db has failed on kvm-a")
	})
}

func TestPlacementAvoidsAHostThatMissesALUN(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		onSecondLUN(f, "db")
		setLUN(f, san.LUNAbsent, f.Hosts[1])
		time.Sleep(30 * time.Second)

		refused := f.SubmitOnLast(api.KindGuestMigrate, api.MigrateArgs{Guest: "db", To: "kvm-b"})
		assert.NotEmpty(t, refused.Error)
		for _, guest := range []string{"db", "dc1"} { // the second could run there, but not grow
			f.Must(api.KindGuestStop, api.StopArgs{Guest: guest, Force: true})
		}
		f.SetMemory(f.A, 1)
		for _, guest := range []string{"db", "dc1"} {
			f.Must(api.KindGuestStart, api.StartArgs{Guest: guest})
		}
		assert.Empty(t, f.GuestsOn(f.Hosts[1]))
	})
}

func TestStartDoesNotWaitForAHostWhoseInitialScanHangs(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})
		stuck := f.Hosts[1]
		stuck.StopDaemon()
		stuck.LVMTimeout.Set(time.Hour)
		hang, err := f.Cluster.SAN.AddFault(san.Fault{Kind: san.FaultHang, Host: stuck.Name, Tool: "vgs"})
		require.NoError(t, err)
		defer func() { assert.NoError(t, f.Cluster.SAN.ClearFaults(hang)) }()
		daemon := stuck.Launch()
		time.Sleep(time.Minute)
		require.False(t, daemon.Engine.Ready())

		began := time.Now() // simulated
		f.Must(api.KindGuestStart, api.StartArgs{Guest: "db"})
		assert.Less(t, time.Since(began), 20*time.Second)

		patience, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		assert.NoError(t, daemon.Engine.ReleaseHolds(patience, "kvm-b-1"), "a command without holds ends there too")
	})
}

func TestRecoveryKnowsTheHostsWithoutALockspace(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	_, err := api.CallHello.Do(ctx, r.A.Node().Peers, "kvm-b", api.None{})
	require.NoError(t, err)
	r.A.StopDaemon()
	r.A.StartDaemon()
	assert.Equal(t, []string{"kvm-b"}, r.A.Node().Alarms.Known(), "no target has caused a survey")
}

func TestFrozenVGHasAnAlarmWhoseRemedyWorks(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		onSecondLUN(f, "db")
		setLUN(f, san.LUNAbsent, f.Hosts[1])
		unguarded := []string{"lvchange", "--addtag", "by-hand", "vg_san/web1"}
		require.Zero(t, f.Hosts[1].LVM.Exec(ctx, unguarded, io.Discard, io.Discard))
		time.Sleep(90 * time.Second)
		assert.NotContains(t, rig.ProblemsOf(f.Hosts[1]), "restoremissing", "it would not work there")

		_, remedy, found := strings.Cut(rig.ProblemsOf(f.A), "on kvm-a, run '")
		require.True(t, found, f.Problems())
		remedy, _, _ = strings.Cut(remedy, "'")
		_, err := f.A.Run(strings.Fields(remedy)...)
		require.NoError(t, err)
		time.Sleep(30 * time.Second)
		assert.NotContains(t, f.Problems(), "as missing")
	})
}

func TestHolderOfTheVGLockRaisesAnAlarm(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		holder := f.Hosts[1]
		require.NoError(t, holder.LVM.HoldVGLock("vg_san", "sh", "lvs"))
		assert.NotContains(t, rig.ProblemsOf(holder), "holds the lock")
		time.Sleep(time.Minute)
		assert.Contains(t, rig.ProblemsOf(holder), "lvs (pid 4711) on kvm-b holds the lock of volume group vg_san")

		require.NoError(t, holder.LVM.ReleaseVGLock("vg_san"))
		assert.NotContains(t, rig.ProblemsOf(holder), "holds the lock")
	})
}
