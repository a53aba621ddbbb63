package hosts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// criticalAlarms returns the critical alarms that the last host lists, as "KEY CAUSE".
func criticalAlarms(f *rig.Fleet) (all []string) {
	for _, a := range f.Hosts[2].Node().Alarms.Alarms(ctx) {
		for cause := range a.Causes {
			if a.Severity == api.SeverityCritical {
				all = append(all, a.Key+" "+cause)
			}
		}
	}
	return all
}

func TestAHungQEMUIsReportedAndNotKilled(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Calls("")
		f.A.Frozen.Store(cluster.UUID(3), time.Now())
		time.Sleep(rig.AlarmTime)
		assert.Equal(t, []string{"guest/db qemu-hung"}, criticalAlarms(f))
		stopped, _ := f.Calls("stopped")
		assert.Empty(t, stopped)
		f.A.Frozen.Clear()
		time.Sleep(time.Minute)
		assert.Empty(t, criticalAlarms(f))
	})
}

func TestAQEMUThatHangsInAJobIsReported(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.A.Frozen.Store(cluster.UUID(3), rpc.InJob)
		time.Sleep(40 * time.Second)
		require.Empty(t, criticalAlarms(f), "a job also makes short calls")
		time.Sleep(rig.AlarmTime - 40*time.Second)
		assert.Equal(t, []string{"guest/db qemu-hung"}, criticalAlarms(f))
	})
}

func TestAHostWhoseLibvirtDoesNotAnswerIsNotReady(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.A.LibvirtFault.Set(cluster.ErrLibvirtFails)
		assert.Equal(t, api.HAHostDegraded, haStatus(f).Hosts[0].State)
		time.Sleep(30 * time.Second)
		require.Empty(t, criticalAlarms(f), "libvirt may be restarting")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"libvirt/kvm-a libvirt-silent"}, criticalAlarms(f))
	})
}

func TestAGuestThatDiesUnderAHungLibvirtRestartsElsewhere(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.A.LibvirtFault.Set(cluster.ErrLibvirtHangs)
		require.NoError(t, f.A.Virt.KillQEMU(ctx, "db"))
		f.A.Engine().Kick() // as the exit of a real process does
		listed, err := f.Hosts[1].Node().ClusterGuests(ctx)
		require.NoError(t, err)
		assert.Equal(t, "db waiting", listed.Guests[0].Name+" "+listed.Guests[0].HA.State)
		time.Sleep(rig.AlarmTime)
		host := f.Places()["db"]
		require.Contains(t, []string{"kvm-b", "kvm-c"}, host, f.Problems())

		f.A.LibvirtFault.Set(nil)
		require.NoError(t, f.A.Virt.Notice(ctx, "db"))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, host, f.Places()["db"])
		assert.Empty(t, criticalAlarms(f))
	})
}

func TestAGuestThatStaysDownHasACriticalAlarm(t *testing.T) {
	suite.Sweep(t)
	causes := map[string]func(*rig.Fleet){
		"host/kvm-a guests-unwatched": func(f *rig.Fleet) {
			f.A.StopDaemon()
			require.NoError(f.T, f.A.Virt.KillQEMU(ctx, "db"))
		},
		"restart/db restart-overdue": func(f *rig.Fleet) {
			f.Must(api.KindHAEnable, api.HAArgs{Guest: "dc1", Delay: new(int64(600))})
			require.NoError(f.T, f.A.Virt.Crash(ctx, "dc1"))
			require.NoError(f.T, f.A.Virt.Crash(ctx, "db"))
		},
	}
	for want, cause := range causes {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
				cause(f)
				time.Sleep(rig.AlarmTime)
				assert.Contains(t, criticalAlarms(f), want)
			})
		})
	}
}

func TestNoGuestIsPoweredOffForAHostThatCannotStartIt(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		for _, guest := range []string{"dc1", "dc2", "web1", "web2"} {
			f.Must(api.KindGuestStop, api.StopArgs{Guest: guest})
		}
		f.EnableFailover()
		f.Cluster.Spy.Set(func(host string, call fakevirt.HookCall) {
			assert.False(t, host == "kvm-a" && call.Op == "stopped", "the guest is powered off")
			if call.Op == "prepare" {
				f.Cluster.Hosts[host].QEMUs.FailNext.Store(true)
			}
		})
		f.A.SetUplink(false)
		time.Sleep(15 * time.Minute)

		for _, h := range f.Hosts[1:] {
			h.LibvirtFault.Set(cluster.ErrLibvirtFails)
		}
		assert.Contains(t, f.SubmitOnLast(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"}).Error, cluster.ErrLibvirtFails.Error())
		assert.Equal(t, []string{"db"}, f.GuestsOn(f.A))
	})
}

func TestNoGuestIsPoweredOffForHostsThatHaveRefusedIt(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		for _, h := range f.Hosts[1:] {
			h.QEMUs.FailNext.Store(true)
			require.NotEmpty(t, f.SubmitOnLast(api.KindGuestMigrate, api.MigrateArgs{Guest: "db", To: h.Name}).Error)
		}
		refusal := f.SubmitOnLast(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"}).Error
		assert.Contains(t, refusal, "last start or migration has failed there")
		assert.Equal(t, []string{"db"}, f.GuestsOn(f.A))
	})
}

func TestAShutdownWaitsForASilentDestination(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.A.GoingDown.Store(true)
		f.A.Isolate()
		args := api.DrainArgs{Host: "kvm-a", Shutdown: true}
		_, err := f.A.Node().Commands().Preview(command.AsDaemon(ctx), command.NewRequest(api.KindHostDrain, "", args))
		assert.True(t, api.MayPass(err), err)
		args.Elapsed = 300
		assert.Contains(t, f.Submit("kvm-a", api.KindHostDrain, args).Error, "these guests stop with kvm-a")
	})
}
