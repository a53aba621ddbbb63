package hosts

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// setTotalMemory gives a host that much memory, all of which its guests leave available.
func setTotalMemory(r *rig.Rig, h *cluster.Host, mib int) {
	r.PutFile(h, "/proc/meminfo", fmt.Sprintf("MemTotal: %d kB\nMemAvailable: %[1]d kB\n", mib<<10))
}

// withNeed runs vm1 with a device and automatic restart on kvm-a. provide prepares that host.
func withNeed(t *testing.T, device string, provide func(*rig.Rig, *cluster.Host)) (*rig.Rig, *cluster.Host) {
	r, c := rig.NewRegistered(t)
	for _, h := range r.Cluster.Hosts {
		evaluateForReal(r, h)
	}
	provide(r, r.A)
	addDevice(r, device)
	r.StartOn(r.A)
	r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1"})
	r.Sync()
	return r, c
}

func TestForecastFollowsANetworkFilter(t *testing.T) {
	suite.Ordinary(t)
	define := func(r *rig.Rig, h *cluster.Host) { r.PutFile(h, rig.FilterDir+"web.xml", "<filter/>") }
	r, c := withNeed(t, `<interface type='ethernet'><mac address='52:54:00:00:00:09'/><filterref filter='web'/></interface>`, define)
	status := r.HAStatus(r.B).HA
	assert.Equal(t, "unprotected", status.State)
	assert.Contains(t, status.Detail, "if kvm-a fails, no host can restart vm1: kvm-b (a network interface needs network filter web")
	_, err := r.Ask(r.A, api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-c"})
	require.ErrorContains(t, err, "on kvm-c, a network interface needs network filter web")

	define(r, c)
	status = r.HAStatus(r.B).HA
	assert.Equal(t, []string{"protected", "kvm-c"}, []string{status.State, status.RestartsOn})
	capacity := r.B.Node().Overview().Capacity(ctx)
	assert.Equal(t, []api.GuestForecast{{Guest: "vm1", Outcome: api.OutcomeRestarts, To: "kvm-c"}}, capacity[0].Forecast)
	require.Len(t, capacity[1].Obstacles, 1)
	assert.Contains(t, capacity[1].Obstacles[0], "cannot restart vm1: a network interface needs network filter web")

	r.A.PowerCut()
	r.Expire()
	assert.Equal(t, c, r.Restarted())
}

func TestForecastComparesSecrets(t *testing.T) {
	suite.Ordinary(t)
	const secret = "5ec2e700-0000-4000-8000-0000000000aa"
	define := func(r *rig.Rig, h *cluster.Host) {
		r.PutFile(h, "/usr/bin/swtpm", "")
		r.PutFile(h, "/secrets/"+secret, "right")
	}
	r, c := withNeed(t, `<tpm model='tpm-tis'><backend type='emulator'><encryption secret='`+secret+`'/></backend></tpm>`, define)
	define(r, c)
	r.PutFile(c, "/secrets/"+secret, "typo")
	status := r.HAStatus(r.B).HA
	assert.Equal(t, "unprotected", status.State)
	assert.Contains(t, status.Detail, "kvm-c (secret "+secret+" has another value than on kvm-a")

	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	r.Sync()
	_, err := r.Ask(c, api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-c"})
	require.ErrorContains(t, err, "secret "+secret+" has another value than on kvm-a")
	r.StartOn(r.A)

	define(r, c)
	r.Supervise(time.Minute) // the simulated secrets are not in the directory whose change outdates a verdict
	assert.Equal(t, "protected", r.HAStatus(r.B).HA.State)
}

func TestForecastCountsAssignedMemory(t *testing.T) {
	suite.Ordinary(t)
	r, c := withNeed(t, "", func(*rig.Rig, *cluster.Host) {})
	setTotalMemory(r, r.B, 90)
	setTotalMemory(r, c, 40)
	assert.Equal(t, "protected", r.HAStatus(c).HA.State)

	r.AddVolume("vg_san", "idle", rig.Size)
	cluster.Define(t, r.B, "idle", 2, cluster.Disk{Path: "idle"})
	require.NoError(t, r.B.Virt.Start(ctx, "idle"))
	assert.Contains(t, r.HAStatus(c).HA.Detail, "vm1 restarts only by overcommitting kvm-b")
	assert.Contains(t, causesOn(r.A), alarm.TakeoverOvercommits.Cause)
	assert.NotContains(t, causesOn(r.B), alarm.Overcommitted.Cause)
	r.B.Node().Supervisor.Pass(ctx)
	assert.Equal(t, "unprotected", r.B.Node().Supervisor.States()["vm1"])

	r.A.PowerCut()
	r.Expire()
	assert.Equal(t, r.B, r.Restarted())
	assert.Contains(t, causesOn(r.B), alarm.Overcommitted.Cause)
}

// causesOn runs the sources about guests on a host.
func causesOn(h *cluster.Host) (causes []string) {
	guests := h.Node().GuestMonitor()
	h.Node().Monitor.Pass(ctx, guests.Sources()...)
	alarms, _ := h.Node().Monitor.Alarms()
	for _, a := range alarms {
		causes = append(causes, cluster.SortedKeys(a.Causes)...)
	}
	return causes
}

func TestOvercommitWarnsInThePlanAndTheResult(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "other")
	setTotalMemory(r.Rig, r.A, 90)
	const warning = "guest vm1 overcommits the memory of kvm-a: its guests would have 96.00 MiB of memory, and the limit is 90.00 MiB"
	args := api.StartArgs{Guest: "vm1", On: "kvm-a"}
	plan, err := r.On[r.B].Preview(command.AsDaemon(ctx), command.NewRequest(api.KindGuestStart, "", args))
	require.NoError(t, err)
	require.Len(t, plan.Warnings, 1)
	assert.Contains(t, plan.Warnings[0].Message, warning)
	assert.Contains(t, r.Do(r.B, api.KindGuestStart, args), warning)

	setTotalMemory(r.Rig, r.B, 100)
	setTotalMemory(r.Rig, r.Third, 10)
	r.AddVolume("vg_san", "idle", rig.Size)
	cluster.Define(t, r.B, "idle", 2, cluster.Disk{Path: "idle"})
	require.NoError(t, r.B.Virt.Start(ctx, "idle"))
	assert.Contains(t, r.Do(r.A, api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}), "overcommits the memory of kvm-b")
}

func TestMigrationCountsOnItsDestinationFromItsStart(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t, "one", "two")
	setTotalMemory(r.Rig, r.B, 90)
	var works []*rig.Work
	for _, guest := range []string{"one", "two"} { // neither plan sees the other
		works = append(works, r.MustAsk(r.A, api.KindGuestMigrate, api.MigrateArgs{Guest: guest, To: "kvm-b"}))
	}
	var arriving []placement.Resident
	r.Cluster.Spy.Set(func(host string, call fakevirt.HookCall) {
		if load, err := r.B.Node().Deps().Placement().Load(); err == nil && host == "kvm-b" && call.Op == "migrate" {
			arriving = append(arriving, load.Arriving...)
		}
	})
	assert.NotContains(t, works[0].End().Reason, "overcommits")
	require.Len(t, arriving, 1)
	assert.Equal(t, "one", arriving[0].Name)
	assert.Contains(t, works[1].End().Reason, "guest two overcommits the memory of kvm-b")
}

func TestDelegateLearnsNothingAboutTheProtectionOfOthers(t *testing.T) {
	suite.Ordinary(t)
	r, _ := withNeed(t, "", func(*rig.Rig, *cluster.Host) {})
	setTotalMemory(r, r.B, 90)
	setTotalMemory(r, r.Cluster.Hosts["kvm-c"], 40)
	var warnings []api.Warning
	collecting := api.CollectWarnings(ctx, &warnings)
	r.A.Node().Deps().Restarts().WarnOfUnprotected(command.WithDelegate(collecting, api.Delegate{}), ha.Change{Drained: "kvm-b"})
	assert.Empty(t, warnings)
	r.A.Node().Deps().Restarts().WarnOfUnprotected(command.AsDaemon(collecting), ha.Change{Drained: "kvm-b"})
	assert.Len(t, warnings, 1)
}

func TestEachCommandSaysThatItEndsTheProtection(t *testing.T) {
	suite.Sweep(t)
	const warning = "this leaves db unprotected: if kvm-a fails"
	for _, c := range []struct{ before, line string }{
		{"guest stop app --force", "guest start app --on kvm-b"},
		{"", "guest migrate app --to-host kvm-b"},
		{"", "host drain kvm-b"},
		{"", "host drain kvm-b --restart --yes"},
		{"", "guest set db --hosts kvm-a"},
		{"ha disable db", "ha enable db --hosts kvm-a"},
		{"", "cluster set --memory-overcommit 0.5"},
	} {
		t.Run(c.line, func(t *testing.T) {
			withRuled(t, func(t *testing.T, f ruled) {
				f.ok("ha disable dc1 dc2 web1 web2")
				f.ok("guest set db --hosts kvm-a,kvm-b")
				setTotalMemory(f.Rig, f.Hosts[1], 90)
				if c.before != "" {
					f.ok(c.before)
				}
				assert.Contains(t, f.ok(c.line+" --plan"), warning)
				assert.Equal(t, 1, strings.Count(f.ok(c.line), warning))
			})
		})
	}
}

func TestSimultaneousStartsKeepTheRules(t *testing.T) {
	suite.Sweep(t)
	for _, rule := range []string{"apart", "together"} {
		t.Run(rule, func(t *testing.T) {
			withRuled(t, func(t *testing.T, f ruled) {
				f.ok("guest stop app log --force")
				f.ok("guest set app log --" + rule + " pair")
				var starts sync.WaitGroup
				for i, guest := range []string{"app", "log"} {
					starts.Go(func() { f.SubmitOn(f.Hosts[i], api.KindGuestStart, api.StartArgs{Guest: guest}) })
				}
				starts.Wait()
				places := f.AwaitRunning(len(f.Policies) + 2)
				assert.Equal(t, rule == "together", places["app"] == places["log"], places)
			})
		})
	}
}
