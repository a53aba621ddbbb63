package hosts

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
	"virtlvm/internal/service/signs"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// withOutages runs a test on a fleet whose hosts have exchanged their signs. kvm-a also runs the unregistered guest "loose".
func withOutages(t *testing.T, test func(*testing.T, *rig.Fleet)) {
	t.Helper()
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Add("loose", 9)
		time.Sleep(time.Minute)
		test(t, f)
	})
}

// logged returns the entries of some types as "TYPE OBJECT", oldest first. All hosts whose daemons run must have the same.
func logged(f *rig.Fleet, types ...string) (lines []string) {
	f.T.Helper()
	var copies [][]string
	for _, h := range f.Up() {
		if h.Daemon() == nil {
			continue
		}
		entries, err := h.Node().History.Find(api.LogFilter{AuditFilter: api.AuditFilter{Limit: 100}}, types...)
		require.NoError(f.T, err)
		lines = nil
		for _, e := range slices.Backward(entries) {
			lines = append(lines, e.Type+" "+e.Object)
		}
		copies = append(copies, slices.Sorted(slices.Values(lines)))
		require.Equal(f.T, copies[0], copies[len(copies)-1], h.Name)
	}
	return lines
}

func hostEvents(f *rig.Fleet) []string {
	f.T.Helper()
	return logged(f, api.LogHostFailed, api.LogHostSilent, api.LogHostShutDown, api.LogHostReturned)
}

// outageOfA returns the latest one, as kvm-c tells it.
func outageOfA(f *rig.Fleet) api.HostOutage {
	f.T.Helper()
	history, err := f.Hosts[2].Node().HostHistory(ctx, "kvm-a")
	require.NoError(f.T, err)
	require.NotEmpty(f.T, history.Outages)
	return history.Outages[0]
}

func fates(o api.HostOutage) map[string]string {
	all := map[string]string{}
	for _, g := range o.Guests {
		all[g.Name] = g.Fate
	}
	return all
}

func restartDaemon(f *rig.Fleet, h *cluster.Host) {
	f.StopLoops[h]()
	h.StopDaemon()
	f.Launch(h)
}

// reportBoot does what the daemon of a real host does after its start.
func reportBoot(h *cluster.Host, lost map[string][]api.OutageGuest, found api.BootFindings) {
	found.Boot = h.BootID()
	h.Node().Outages.Booted(ctx, h.Now(), lost, func(string) api.BootFindings { return found })
}

func TestAPowerCutIsLoggedOnce(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		_, err := f.Hosts[1].Node().Alarms.Set(ctx, rig.WebhookTarget)
		require.NoError(t, err)
		f.A.Node().Outages.AddLine(api.HostLine{Time: f.A.Now(), Source: signs.Kernel, Text: "secret of the kernel"})
		time.Sleep(time.Minute)
		cut := f.A.Now()
		boot := f.A.BootID()
		f.Cut(f.A)
		f.AwaitRunning(5)
		time.Sleep(2 * time.Minute)

		assert.Equal(t, []string{"host.failed kvm-a"}, hostEvents(f))
		assert.Len(t, logged(f, api.LogGuestCrashed), 6)
		o := outageOfA(f)
		assert.Equal(t, api.CauseSudden, o.Cause, o.Evidence)
		assert.WithinRange(t, o.Began, cut.Add(-45*time.Second), cut)
		assert.Equal(t, []string{"vg_san", "vg_two"}, o.VGs)
		require.Len(t, o.Lines, 1)
		assert.Equal(t, map[string]string{
			"dc1": api.FateRestarted, "dc2": api.FateRestarted, "db": api.FateRestarted, "web1": api.FateRestarted,
			"web2": api.FateRestarted, "loose": api.FateDown,
		}, fates(o))
		assert.Equal(t, f.Places()["db"], o.Guests[0].On)
		assert.InDelta(t, o.Guests[0].Time.Sub(o.Began).Seconds(), o.Guests[0].DownSeconds, 2)

		notified := strings.Join(f.Cluster.Inbox.Texts(), "\n")
		assert.Contains(t, notified, "most likely cause: "+o.Summary)
		assert.NotContains(t, notified, "secret of")
		public, err := json.Marshal(f.Hosts[2].Node().Alarms.Alarms(ctx))
		require.NoError(t, err)
		assert.NotRegexp(t, "secret of|likely cause", string(public))

		restartDaemon(f, f.Hosts[1])
		restartDaemon(f, f.Hosts[2])
		time.Sleep(2 * time.Minute)
		assert.Equal(t, o, outageOfA(f), "the observers have restarted")

		require.NoError(t, os.RemoveAll(f.A.Dir+"/state"))
		f.PowerOn(f.A)
		reportBoot(f.A, nil, api.BootFindings{Previous: boot, Clean: api.No, Watchdog: api.Yes})
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"host.failed kvm-a", "host.returned kvm-a"}, hostEvents(f))
		assert.Len(t, logged(f, api.LogGuestCrashed), 6)
		o = outageOfA(f)
		assert.Equal(t, api.CauseWatchdog, o.Cause, "it has added what it has found")
		returned, _ := f.A.Node().History.Get(o.ID + "/returned")
		assert.InDelta(t, o.Ended.Sub(o.Began).Seconds(), returned.DownSeconds, 1)

		f.Cut(f.A)
		time.Sleep(4 * time.Minute)
		assert.Equal(t, []string{"host.failed kvm-a", "host.returned kvm-a", "host.failed kvm-a"}, hostEvents(f))
		assert.Empty(t, outageOfA(f).Guests)
	})
}

func TestLostStorageIsNamedBeforeAndAfterTheReset(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		require.NoError(t, f.A.LVM.LoseLockspace("vg_two"))
		time.Sleep(time.Minute)
		o := outageOfA(f)
		assert.Equal(t, "it has lost its storage", o.Summary)
		assert.Equal(t, api.FateUnknown, fates(o)["loose"])

		f.A.Node().Outages.AddLine(api.HostLine{Time: f.A.Now(), Source: signs.Wdmd, Text: "test failed rem 9"})
		time.Sleep(time.Second) // less than a round
		f.Cut(f.A)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, []string{"host.failed kvm-a"}, hostEvents(f))
		assert.Equal(t, "its watchdog has reset it after it had lost its storage", outageOfA(f).Summary)
		assert.Len(t, logged(f, api.LogGuestCrashed), 6)
	})
}

func TestExhaustedMemoryIsNamed(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		require.NoError(t, os.MkdirAll(f.A.Dir+"/proc", 0o750))
		require.NoError(t, os.WriteFile(f.A.Dir+"/proc/meminfo", []byte("MemTotal: 8388608 kB\nMemAvailable: 9000 kB\n"), 0o600))
		time.Sleep(time.Minute)
		f.Cut(f.A)
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"only 8 of 8192 MiB were available"}, outageOfA(f).Evidence)
	})
}

// failingNet fails the calls between some hosts as ssh would.
type failingNet struct {
	cluster.Net
	failure *relay.DialError
	isCut   func(from, to string) bool
}

func (n failingNet) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	if n.isCut(from, to) {
		return nil, api.WrapError(api.KindUnreachable, "cannot reach "+to, n.failure)
	}
	return n.Net.Call(ctx, from, to, path, body)
}

func TestASilentHost(t *testing.T) {
	suite.Sweep(t)
	for cause, failure := range map[string]*relay.DialError{
		api.CauseNetwork: {Failure: relay.NoRoute},
		api.CauseDaemon:  {Failure: relay.RelayRefused, Kind: api.KindUnreachable},
		api.CauseUnknown: {Failure: relay.PermissionDenied},
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			withOutages(t, func(t *testing.T, f *rig.Fleet) {
				f.Cluster.Net.Set(failingNet{f.Cluster.Direct(), failure, func(from, to string) bool { return from == "kvm-a" || to == "kvm-a" }})
				if cause == api.CauseDaemon {
					f.StopLoops[f.A]()
					f.A.StopDaemon()
				}
				time.Sleep(3 * time.Minute)
				o := outageOfA(f)
				assert.Equal(t, cause, o.Cause)
				assert.Equal(t, api.FateUnknown, fates(o)["db"])

				f.Cluster.Net.Set(f.Cluster.Direct())
				if cause == api.CauseDaemon {
					f.Launch(f.A)
				}
				time.Sleep(2 * time.Minute)
				assert.Equal(t, []string{"host.silent kvm-a", "host.returned kvm-a"}, hostEvents(f), "kvm-a does not blame the others")
				assert.Equal(t, api.FateSurvived, fates(outageOfA(f))["db"])
				assert.Equal(t, cause, outageOfA(f).Cause)
				assert.Empty(t, logged(f, api.LogGuestCrashed))
			})
		})
	}
}

func TestASilentHostThatFailsHasNoKnownCause(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		f.A.Isolate()
		time.Sleep(5 * time.Minute)
		f.Cut(f.A)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, []string{"host.silent kvm-a", "host.failed kvm-a"}, hostEvents(f))
		assert.Equal(t, api.CauseUnknown, outageOfA(f).Cause)
		assert.Len(t, logged(f, api.LogGuestCrashed), 6)
	})
}

func TestOrdinaryTroubleIsNoOutage(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		restartDaemon(f, f.A)
		require.NoError(t, f.Hosts[2].LVM.LockStop("vg_two"))
		f.Cluster.Cut.Set(func(from, to, _ string) bool { return from != "kvm-c" && to != "kvm-c" })
		time.Sleep(5 * time.Minute)
		f.Cluster.Cut.Set(nil)
		time.Sleep(2 * time.Minute)
		assert.Empty(t, hostEvents(f))
	})
}

func TestAShutdownIsNoFailure(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		require.NoError(t, f.A.Virt.Shutdown(ctx, "loose"))
		f.A.GoingDown.Store(true)
		drain := f.Submit("kvm-a", api.KindHostDrain, api.DrainArgs{Host: "kvm-a", Shutdown: true})
		require.Empty(t, f.GuestsOn(f.A), drain.Error)
		f.A.Node().Outages.ShutDown(ctx)
		f.Cut(f.A) // even if it does not release its leases
		history, err := f.Hosts[2].Node().HostHistory(ctx, "kvm-a")
		require.NoError(t, err)
		assert.Zero(t, history.Booted, "it has no uptime")
		time.Sleep(5 * time.Minute)
		o := outageOfA(f)
		assert.Equal(t, api.CauseShutdown, o.Cause)
		assert.Equal(t, api.FateMoved, fates(o)["db"])
		assert.Equal(t, api.FateDown, fates(o)["loose"])

		f.A.GoingDown.Store(false)
		f.PowerOn(f.A)
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"host.shutdown kvm-a", "host.returned kvm-a"}, hostEvents(f))
		assert.Empty(t, logged(f, api.LogGuestCrashed))
	})
}

func TestTheFailureOfAnEarlierReleaseHasNoKnownCause(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		f.StopLoops[f.A]() // it sends no signs
		f.A.Release.Set(cluster.PreviousRelease)
		time.Sleep(3 * time.Minute)
		f.Cut(f.A)
		time.Sleep(4 * time.Minute)
		assert.Equal(t, []string{"host.failed kvm-a"}, hostEvents(f))
		assert.Equal(t, api.CauseUnknown, outageOfA(f).Cause)
	})
}

func TestAPowerCutOfAllHostsIsLoggedAfterTheirBoot(t *testing.T) {
	suite.Sweep(t)
	withOutages(t, func(t *testing.T, f *rig.Fleet) {
		cut := f.A.Now()
		boots := map[*cluster.Host]string{}
		for _, h := range f.Hosts {
			boots[h] = h.BootID()
		}
		f.Cut(f.Hosts...)
		time.Sleep(10 * time.Minute)
		for _, h := range f.Hosts {
			h.PowerOn()
		}
		for _, h := range f.Hosts {
			f.Launch(h)
		}
		for _, h := range f.Hosts {
			lost, err := h.Node().LostGuests()
			require.NoError(t, err)
			go reportBoot(h, lost, api.BootFindings{Previous: boots[h], Clean: api.No, LastEntry: cut})
		}
		f.AwaitRunning(5)
		time.Sleep(3 * time.Minute)

		assert.ElementsMatch(t, []string{
			"host.failed kvm-a", "host.failed kvm-b", "host.failed kvm-c", "host.returned kvm-a", "host.returned kvm-b", "host.returned kvm-c",
		}, hostEvents(f))
		assert.Len(t, logged(f, api.LogGuestCrashed), 6)
		o := outageOfA(f)
		assert.Equal(t, api.CauseSudden, o.Cause)
		assert.Equal(t, api.FateRestarted, fates(o)["db"])
		assert.Equal(t, api.FateDown, fates(o)["loose"])
	})
}
