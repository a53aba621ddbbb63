package cluster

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
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// fleet is three hosts with all their loops and commands, and several guests with automatic restart.
type fleet struct {
	*adminSim
	hosts    []*Host
	policies []api.HAArgs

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

// withFleet runs a test on a fleet whose guests all run on kvm-a. The test must be a sweep, because a fleet runs the loops
// of three hosts for many simulated minutes.
func withFleet(t *testing.T, test func(*testing.T, *fleet), adapt ...func(*Host, *deps.Deps)) {
	t.Helper()
	suite.RequireSweep(t)
	synctest.Test(t, func(t *testing.T) {
		names := []string{"kvm-a", "kvm-b", "kvm-c"}
		f := &fleet{adminSim: newAdminSim(t, names, adapt...), policies: []api.HAArgs{
			{Guest: "dc1", Priority: new(10), Apart: new("dc"), Delay: new(int64(fleetDelay.Seconds()))},
			{Guest: "dc2", Priority: new(10), Apart: new("dc")},
			{Guest: "db", Priority: new(5)},
			{Guest: "web1", Priority: new(0), Apart: new("web")},
			{Guest: "web2", Priority: new(0), Apart: new("web")},
		}}
		synctest.Wait()
		f.c.Spy.Set(func(_ string, call fakevirt.HookCall) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.boots = append(f.boots, boot{call.Guest, call.Op, time.Now()})
		})
		for _, name := range names {
			f.hosts = append(f.hosts, f.c.Hosts[name])
			f.c.Hosts[name].setUplink(true)
		}
		for i, p := range f.policies {
			f.add(p.Guest, i+1)
			f.must(api.KindGuestRegister, api.RegisterArgs{Guest: p.Guest})
			f.must(api.KindHAEnable, p)
		}
		test(t, f)
	})
}

// add defines and starts a guest on kvm-a.
func (f *fleet) add(name string, n int) {
	f.volume("vg_san", name, 4<<20)
	_, err := f.a.Virt.Define(ctx, onBridge(XML(name, UUID(n), Disk{Path: name})))
	require.NoError(f.t, err)
	f.c.Watch(Guest{Name: name, UUID: UUID(n)})
	require.NoError(f.t, f.a.Virt.Start(ctx, name))
}

func (f *fleet) up() []*Host {
	return slices.DeleteFunc(slices.Clone(f.hosts), func(h *Host) bool { return f.stop[h] == nil })
}

// submit uses the last host that is up.
func (f *fleet) submit(kind string, args any) api.Command {
	return f.Submit(f.up()[len(f.up())-1].Name, kind, args)
}

// submitOn does not wait for the command.
func (f *fleet) submitOn(h *Host, kind string, args any) {
	_, err := h.Node().Commands().Request(ctx, command.NewRequest(kind, "", args), "operator uid 0")
	require.NoError(f.t, err)
}

func (f *fleet) must(kind string, args any) string {
	f.t.Helper()
	c := f.submit(kind, args)
	require.Empty(f.t, c.Error, kind)
	require.NotZero(f.t, c.Finished, kind)
	return c.Outcome
}

// places returns the host of each running guest.
func (f *fleet) places() map[string]string {
	f.t.Helper()
	synctest.Wait()
	places := map[string]string{}
	for _, q := range f.c.alive() {
		if q.runsCPUs() {
			require.Empty(f.t, places[q.Guest], "%s runs twice", q.Guest)
			places[q.Guest] = q.host.Name
		}
	}
	return places
}

// awaitRunning waits until so many guests run.
func (f *fleet) awaitRunning(n int) map[string]string {
	f.t.Helper()
	for end := time.Now().Add(15 * time.Minute); len(f.places()) < n; time.Sleep(5 * time.Second) {
		if time.Now().After(end) {
			f.t.Fatalf("only these guests run: %v; %s", f.places(), f.problems())
		}
	}
	return f.places()
}

func (f *fleet) problems() (all string) {
	for _, h := range f.up() {
		all += fmt.Sprintf("%s: %s\n", h.Name, problemsOf(h))
	}
	return all
}

func (f *fleet) cut(hosts ...*Host) {
	for _, h := range hosts {
		f.stop[h]()
		delete(f.stop, h)
		h.PowerCut()
		f.jobs[h.Name].LoseAll(job.Rebooted)
	}
}

func (f *fleet) powerOn(h *Host) {
	h.PowerOn()
	f.launch(h)
}

// calls returns the hook calls with an operation since the last call.
func (f *fleet) calls(op string) (guests []string, times map[string]time.Time) {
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

// requireBootOrder checks that each guest has started once since the last call of calls, in the order of the priorities.
func (f *fleet) requireBootOrder() {
	f.t.Helper()
	guests, times := f.calls("started")
	require.Regexp(f.t, `^\[dc. dc. db web. web.\]$`, fmt.Sprint(guests))
	require.GreaterOrEqual(f.t, times["db"].Sub(times["dc1"]), fleetDelay)
}

func (f *fleet) requireApart() {
	f.t.Helper()
	on := f.places()
	require.True(f.t, on["dc1"] != on["dc2"] && on["web1"] != on["web2"], "a group shares a host: %v", on)
}

// counts returns the numbers of guests on the hosts that have any, sorted.
func (f *fleet) counts() []int {
	byHost := map[string]int{}
	for _, host := range f.places() {
		byHost[host]++
	}
	return slices.Sorted(maps.Values(byHost))
}

func (f *fleet) enableFailover() {
	f.must(api.KindHASet, api.HASetArgs{NetworkFailover: new(true)})
	time.Sleep(2*time.Minute + 10*time.Second) // the hosts find the record, and watch their links
}

// guestsOn returns the guests that run on a host, sorted.
func (f *fleet) guestsOn(h *Host) (guests []string) {
	for guest, host := range f.places() {
		if host == h.Name {
			guests = append(guests, guest)
		}
	}
	slices.Sort(guests)
	return guests
}

// awaitEmpty waits until all guests run, and none on a host.
func (f *fleet) awaitEmpty(h *Host) {
	f.t.Helper()
	for end := time.Now().Add(15 * time.Minute); len(f.guestsOn(h)) > 0 || len(f.places()) < len(f.policies); time.Sleep(5 * time.Second) {
		require.True(f.t, time.Now().Before(end), "the guests have not left %s: %v; %s", h.Name, f.places(), f.problems())
	}
}

// shutDownHost does what systemd does: virtlvm-shutdown.service first, and then libvirt-guests.
func (f *fleet) shutDownHost(h *Host) api.Command {
	h.goingDown.Store(true)
	defer h.goingDown.Store(false)
	c := f.Submit(h.Name, api.KindHostDrain, api.DrainArgs{Host: h.Name, Shutdown: true})
	for _, guest := range f.guestsOn(h) {
		require.NoError(f.t, h.Virt.Shutdown(ctx, guest))
	}
	f.cut(h)
	return c
}

// alarmTime is the time within which a guest without progress has a critical alarm.
const alarmTime = 3 * time.Minute
