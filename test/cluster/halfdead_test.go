package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// critical returns the critical alarms that the last host lists, as "KEY CAUSE".
func (f *fleet) critical() (all []string) {
	for _, a := range f.hosts[2].Node().Alarms.Alarms(ctx) {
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
	withFleet(t, func(t *testing.T, f *fleet) {
		f.calls("")
		f.a.frozen.Store(UUID(3), time.Now())
		time.Sleep(alarmTime)
		assert.Equal(t, []string{"guest/db qemu-hung"}, f.critical())
		stopped, _ := f.calls("stopped")
		assert.Empty(t, stopped)
		f.a.frozen.Clear()
		time.Sleep(time.Minute)
		assert.Empty(t, f.critical())
	})
}

func TestAQEMUThatHangsInAJobIsReported(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.a.frozen.Store(UUID(3), rpc.InJob)
		time.Sleep(40 * time.Second)
		require.Empty(t, f.critical(), "a job also makes short calls")
		time.Sleep(alarmTime - 40*time.Second)
		assert.Equal(t, []string{"guest/db qemu-hung"}, f.critical())
	})
}

func TestAHostWhoseLibvirtDoesNotAnswerIsNotReady(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.a.libvirtFault.Set(errLibvirtFails)
		assert.Equal(t, api.HAHostDegraded, f.haStatus().Hosts[0].State)
		time.Sleep(30 * time.Second)
		require.Empty(t, f.critical(), "libvirt may be restarting")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"libvirt/kvm-a libvirt-silent"}, f.critical())
	})
}

func TestAGuestThatDiesUnderAHungLibvirtRestartsElsewhere(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.a.libvirtFault.Set(errLibvirtHangs)
		require.NoError(t, f.a.Virt.KillQEMU(ctx, "db"))
		f.a.Engine().Kick() // as the exit of a real process does
		listed, err := f.hosts[1].Node().ClusterGuests(ctx)
		require.NoError(t, err)
		assert.Equal(t, "db waiting", listed.Guests[0].Name+" "+listed.Guests[0].HA.State)
		time.Sleep(alarmTime)
		host := f.places()["db"]
		require.Contains(t, []string{"kvm-b", "kvm-c"}, host, f.problems())

		f.a.libvirtFault.Set(nil)
		require.NoError(t, f.a.Virt.Notice(ctx, "db"))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, host, f.places()["db"])
		assert.Empty(t, f.critical())
	})
}

func TestAGuestThatStaysDownHasACriticalAlarm(t *testing.T) {
	suite.Sweep(t)
	causes := map[string]func(*fleet){
		"host/kvm-a guests-unwatched": func(f *fleet) {
			f.a.StopDaemon()
			require.NoError(f.t, f.a.Virt.KillQEMU(ctx, "db"))
		},
		"restart/db restart-overdue": func(f *fleet) {
			f.must(api.KindHAEnable, api.HAArgs{Guest: "dc1", Delay: new(int64(600))})
			require.NoError(f.t, f.a.Virt.Crash(ctx, "dc1"))
			require.NoError(f.t, f.a.Virt.Crash(ctx, "db"))
		},
	}
	for want, cause := range causes {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			withFleet(t, func(t *testing.T, f *fleet) {
				cause(f)
				time.Sleep(alarmTime)
				assert.Contains(t, f.critical(), want)
			})
		})
	}
}

func TestNoGuestIsPoweredOffForAHostThatCannotStartIt(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		for _, guest := range []string{"dc1", "dc2", "web1", "web2"} {
			f.must(api.KindGuestStop, api.StopArgs{Guest: guest})
		}
		f.enableFailover()
		f.c.Spy.Set(func(host string, call fakevirt.HookCall) {
			assert.False(t, host == "kvm-a" && call.Op == "stopped", "the guest is powered off")
			if call.Op == "prepare" {
				f.c.Hosts[host].qemus.FailNext.Store(true)
			}
		})
		f.a.setUplink(false)
		time.Sleep(15 * time.Minute)

		for _, h := range f.hosts[1:] {
			h.libvirtFault.Set(errLibvirtFails)
		}
		assert.Contains(t, f.submit(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"}).Error, errLibvirtFails.Error())
		assert.Equal(t, []string{"db"}, f.guestsOn(f.a))
	})
}

func TestNoGuestIsPoweredOffForHostsThatHaveRefusedIt(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		for _, h := range f.hosts[1:] {
			h.qemus.FailNext.Store(true)
			require.NotEmpty(t, f.submit(api.KindGuestMigrate, api.MigrateArgs{Guest: "db", To: h.Name}).Error)
		}
		refusal := f.submit(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"}).Error
		assert.Contains(t, refusal, "last start or migration has failed there")
		assert.Equal(t, []string{"db"}, f.guestsOn(f.a))
	})
}

func TestAShutdownWaitsForASilentDestination(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.a.goingDown.Store(true)
		f.a.isolate()
		args := api.DrainArgs{Host: "kvm-a", Shutdown: true}
		_, err := f.a.Node().Commands().Preview(ctx, command.NewRequest(api.KindHostDrain, "", args))
		assert.True(t, api.MayPass(err), err)
		args.Elapsed = 300
		assert.Contains(t, f.Submit("kvm-a", api.KindHostDrain, args).Error, "these guests stop with kvm-a")
	})
}
