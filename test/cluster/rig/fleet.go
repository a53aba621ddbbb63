package rig

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// Fleet is three hosts with all their loops and commands, and several guests with automatic restart.
type Fleet struct {
	*AdminSim
	Hosts    []*cluster.Host
	Policies []api.HAArgs

	mu    sync.Mutex
	boots []boot
}

// boot is a start or an arrival of a guest.
type boot struct {
	guest, op string
	at        time.Time
}

// fleetDelay follows the start of the guests of the highest priority.
const fleetDelay = 45 * time.Second

// WithFleet runs a test on a fleet whose guests all run on kvm-a. The test must be a sweep, because a fleet runs the loops
// of three hosts for many simulated minutes.
func WithFleet(t *testing.T, test func(*testing.T, *Fleet), adapt ...func(*cluster.Host, *deps.Deps)) {
	t.Helper()
	suite.RequireSweep(t)
	synctest.Test(t, func(t *testing.T) {
		names := []string{"kvm-a", "kvm-b", "kvm-c"}
		f := &Fleet{AdminSim: NewAdminSim(t, names, adapt...), Policies: []api.HAArgs{
			{Guest: "dc1", Priority: new(10), Apart: new("dc"), Delay: new(int64(fleetDelay.Seconds()))},
			{Guest: "dc2", Priority: new(10), Apart: new("dc")},
			{Guest: "db", Priority: new(5)},
			{Guest: "web1", Priority: new(0), Apart: new("web")},
			{Guest: "web2", Priority: new(0), Apart: new("web")},
		}}
		synctest.Wait()
		f.Cluster.Spy.Set(func(_ string, call fakevirt.HookCall) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.boots = append(f.boots, boot{call.Guest, call.Op, time.Now()})
		})
		for _, name := range names {
			f.Hosts = append(f.Hosts, f.Cluster.Hosts[name])
			f.Cluster.Hosts[name].SetUplink(true)
		}
		for i, p := range f.Policies {
			f.Add(p.Guest, i+1)
			f.Must(api.KindGuestRegister, api.RegisterArgs{Guest: p.Guest})
			f.Must(api.KindHAEnable, p)
		}
		test(t, f)
	})
}

// Add defines and starts a guest on kvm-a.
func (f *Fleet) Add(name string, n int) {
	f.AddVolume("vg_san", name, 4<<20)
	_, err := f.A.Virt.Define(ctx, cluster.OnBridge(cluster.XML(name, cluster.UUID(n), cluster.Disk{Path: name})))
	require.NoError(f.T, err)
	f.Cluster.Watch(cluster.Guest{Name: name, UUID: cluster.UUID(n)})
	require.NoError(f.T, f.A.Virt.Start(ctx, name))
}

// Up returns the hosts that are up.
func (f *Fleet) Up() []*cluster.Host {
	return slices.DeleteFunc(slices.Clone(f.Hosts), func(h *cluster.Host) bool { return f.StopLoops[h] == nil })
}

// SubmitOnLast uses the last host that is up.
func (f *Fleet) SubmitOnLast(kind string, args any) api.Command {
	return f.Submit(f.Up()[len(f.Up())-1].Name, kind, args)
}

// SubmitOn does not wait for the command.
func (f *Fleet) SubmitOn(h *cluster.Host, kind string, args any) {
	_, err := h.Node().Commands().Request(ctx, command.NewRequest(kind, "", args), "operator uid 0")
	require.NoError(f.T, err)
}

// Must runs a command, requires its success, and returns its outcome.
func (f *Fleet) Must(kind string, args any) string {
	f.T.Helper()
	c := f.SubmitOnLast(kind, args)
	require.Empty(f.T, c.Error, kind)
	require.NotZero(f.T, c.Finished, kind)
	return c.Outcome
}

// Places returns the host of each running guest.
func (f *Fleet) Places() map[string]string {
	f.T.Helper()
	synctest.Wait()
	places := map[string]string{}
	for _, q := range f.Cluster.Alive() {
		if q.RunsCPUs() {
			require.Empty(f.T, places[q.Guest], "%s runs twice", q.Guest)
			places[q.Guest] = q.Host.Name
		}
	}
	return places
}

// AwaitRunning waits until so many guests run.
func (f *Fleet) AwaitRunning(n int) map[string]string {
	f.T.Helper()
	for end := time.Now().Add(15 * time.Minute); len(f.Places()) < n; time.Sleep(5 * time.Second) {
		if time.Now().After(end) {
			f.T.Fatalf("only these guests run: %v; %s", f.Places(), f.Problems())
		}
	}
	return f.Places()
}

// Problems describes the problems of all hosts that are up.
func (f *Fleet) Problems() (all string) {
	for _, h := range f.Up() {
		all += fmt.Sprintf("%s: %s\n", h.Name, ProblemsOf(h))
	}
	return all
}

// Cut cuts the power of hosts.
func (f *Fleet) Cut(hosts ...*cluster.Host) {
	for _, h := range hosts {
		f.StopLoops[h]()
		delete(f.StopLoops, h)
		h.PowerCut()
		f.Jobs[h.Name].LoseAll(job.Rebooted)
	}
}

// PowerOn boots a host and starts its loops.
func (f *Fleet) PowerOn(h *cluster.Host) {
	h.PowerOn()
	f.Launch(h)
}

// Calls returns the hook calls with an operation since the last call.
func (f *Fleet) Calls(op string) (guests []string, times map[string]time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	times = map[string]time.Time{}
	for _, b := range f.boots {
		if b.op == op {
			guests, times[b.guest] = append(guests, b.guest), b.at
		}
	}
	f.boots = nil
	return guests, times
}

// RequireBootOrder checks that each guest has started once since the last call of calls, in the order of the priorities.
func (f *Fleet) RequireBootOrder() {
	f.T.Helper()
	guests, times := f.Calls("started")
	require.Regexp(f.T, `^\[dc. dc. db web. web.\]$`, fmt.Sprint(guests))
	require.GreaterOrEqual(f.T, times["db"].Sub(times["dc1"]), fleetDelay)
}

// RequireApart requires that the guests of each keep-apart group run on different hosts.
func (f *Fleet) RequireApart() {
	f.T.Helper()
	on := f.Places()
	require.True(f.T, on["dc1"] != on["dc2"] && on["web1"] != on["web2"], "a group shares a host: %v", on)
}

// Counts returns the numbers of guests on the hosts that have any, sorted.
func (f *Fleet) Counts() []int {
	byHost := map[string]int{}
	for _, host := range f.Places() {
		byHost[host]++
	}
	return slices.Sorted(maps.Values(byHost))
}

// EnableFailover turns network failover on, and waits until the hosts watch their links.
func (f *Fleet) EnableFailover() {
	f.Must(api.KindHASet, api.HASetArgs{NetworkFailover: new(true)})
	time.Sleep(2*time.Minute + 10*time.Second) // the hosts find the record, and watch their links
}

// GuestsOn returns the guests that run on a host, sorted.
func (f *Fleet) GuestsOn(h *cluster.Host) (guests []string) {
	for guest, host := range f.Places() {
		if host == h.Name {
			guests = append(guests, guest)
		}
	}
	slices.Sort(guests)
	return guests
}

// AwaitEmpty waits until all guests run, and none on a host.
func (f *Fleet) AwaitEmpty(h *cluster.Host) {
	f.T.Helper()
	for end := time.Now().Add(15 * time.Minute); len(f.GuestsOn(h)) > 0 || len(f.Places()) < len(f.Policies); time.Sleep(5 * time.Second) {
		require.True(f.T, time.Now().Before(end), "the guests have not left %s: %v; %s", h.Name, f.Places(), f.Problems())
	}
}

// ShutDownHost does what systemd does: virtlvm-shutdown.service first, and then libvirt-guests.
func (f *Fleet) ShutDownHost(h *cluster.Host) api.Command {
	h.GoingDown.Store(true)
	defer h.GoingDown.Store(false)
	c := f.Submit(h.Name, api.KindHostDrain, api.DrainArgs{Host: h.Name, Shutdown: true})
	for _, guest := range f.GuestsOn(h) {
		require.NoError(f.T, h.Virt.Shutdown(ctx, guest))
	}
	f.Cut(h)
	return c
}

// AlarmTime is the time within which a guest without progress has a critical alarm.
const AlarmTime = 3 * time.Minute
