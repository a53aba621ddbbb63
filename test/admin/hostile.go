package admin

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// On a hostile day, commands overlap, are cancelled and lose their hosts. Their results cannot be predicted, so the model
// follows the cluster, and only what holds for every result is checked.

// HostileDriver is a Driver that can interrupt commands.
type HostileDriver interface {
	Driver
	// Disturb submits commands at once, and returns when they have ended or a host has lost power.
	Disturb([]Request, Disturbance) Aftermath
	// RunPolicies starts the schedulers of the backup policies.
	RunPolicies()
	// Wait lets time pass.
	Wait(time.Duration)
	// Unfinished describes the commands that a live host is still working on, or has given up.
	Unfinished() []string
	// ResolveUnacknowledged answers each command that asks for 'command resolve' because it was sent in the first minute of its
	// executor's journal. That host cannot tell a request that it never stored from one in a journal that it has lost.
	ResolveUnacknowledged() (found bool)
}

// Request is a command of a hostile round.
type Request struct {
	Host, Kind string
	Args       any
	guest      *guest
}

// Disturbance says what happens at which point. A point follows each change that a host makes; they count from 1.
type Disturbance struct {
	CancelAt int // of the first command
	CutAt    int // the host that has made the change loses power
	// Dying is called before the power cut for each guest of that host that is not paused.
	Dying func(host string, running Domain)
	Seed  uint64 // of the delays between the points
}

// Aftermath is the result of Disturb.
type Aftermath struct {
	Commands []api.Command // incomplete after a power cut
	Points   int
	Cut, At  string // the host that has lost power, and the point
}

// Names in a Tally that are no actions.
const (
	Restarts      = "automatic restart"
	PowerCuts     = "power cut"
	Cancellations = "cancellation"
)

// day is the state of a hostile sequence.
type day struct {
	*administrator
	driver HostileDriver
}

func newDay(driver HostileDriver, site Site, seed uint64, tally Tally) day {
	a := newAdministrator(driver, site, tally)
	a.random = rand.New(rand.NewPCG(seed, 1))
	return day{a, driver}
}

// HostileDay runs two rounds of up to three commands, and returns the first violation.
func HostileDay(driver HostileDriver, site Site, seed uint64, tally Tally) error {
	d, kinds := newDay(driver, site, seed, tally), slices.DeleteFunc(weighted(), func(name string) bool { return !isCommand(name) })
	kinds = append(slices.Compact(slices.Clone(kinds)), kinds...) // more weight for the rare ones
	return attempt(func() {
		d.setUp(2 + d.random.IntN(2))
		driver.Wait(time.Minute) // a new journal cannot tell whether it has missed a request
		if d.chance(15) {
			driver.RunPolicies()
			d.neutral(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "frequent", Dir: d.Dir, Schedule: "*:0/5", Last: new(2)})
			d.scheduled = true
		}
		for round := 0; round < 2 && len(d.guests) > 0; round++ {
			var requests []Request
			first := d.random.IntN(len(d.guests))
			for i := range 2 + d.random.IntN(2) {
				g := d.guests[(first+i)%len(d.guests)]
				if d.chance(15) {
					d.stop(g)
				}
				requests = append(requests, d.request(pick(d.administrator, kinds), g)...)
			}
			var trouble Disturbance
			if trouble.Seed = d.random.Uint64(); d.chance(25) {
				trouble.CancelAt = 1 + d.random.IntN(12)
			}
			if d.chance(65) {
				trouble.CutAt = 1 + d.random.IntN(1+d.random.IntN(60))
			}
			d.round(d.withTwin(requests), trouble)
		}
	})
}

// PowerCut runs one command on a guest with automatic restart, with a power cut at a point, or without one if that is 0. The
// seed selects the guest's disks and the options; with every third, the guest is shut off.
func PowerCut(driver HostileDriver, site Site, kind string, seed uint64, point int) (result Aftermath, _ error) {
	d := newDay(driver, site, seed, Tally{})
	err := attempt(func() {
		if d.setUp(1); seed%3 == 0 {
			d.stop(d.guests[0])
		}
		result = d.round(d.request(kind, d.guests[0]), Disturbance{CutAt: point})
	})
	return result, err
}

// round disturbs some commands, and checks the guests while the host is down and after its return.
func (d day) round(requests []Request, trouble Disturbance) Aftermath {
	var wanted []*guest
	for _, g := range d.guests {
		g.registered = g.registered && !affects(requests, g, func(r Request) bool { return r.Kind == api.KindGuestUnregister })
		g.rewritten = affects(requests, g, rewrites) && (!g.running || affects(requests, g, stops))
		if g.running && g.restarts && !affects(requests, g, stops) {
			wanted = append(wanted, g)
		}
	}
	var interrupted []*guest
	trouble.Dying = func(host string, dom Domain) {
		if i := slices.IndexFunc(d.guests, func(g *guest) bool { return g.uuid == dom.UUID }); i >= 0 {
			d.writeBlocks(d.guests[i], host, dom)
			interrupted = append(interrupted, d.guests[i])
		}
	}
	result := d.driver.Disturb(requests, trouble)
	for i, r := range requests {
		c := result.Commands[i]
		d.Logf("  at once, %s: %s %+v: %s", r.Host, r.Kind, r.Args, cmp.Or(c.Error, c.Outcome, c.State))
		if d.tally.count(r.Kind, c.Outcome != ""); c.Cancelled != "" {
			d.tally.count(Cancellations, c.Error != "")
		}
	}
	if d.failed = result.Cut; d.failed != "" {
		d.Logf("  %s loses power at point %d: %s", result.Cut, trouble.CutAt, result.At)
		d.tally.count(PowerCuts, true)
		d.lostHost = true
	}
	d.observe()
	for _, g := range wanted {
		d.await(func() bool {
			d.endPause(g)
			if !g.running {
				d.restoreHosts()
			}
			return g.running
		})
		if !g.running {
			violated("a guest with automatic restart stays down: %s; a typed start gives: %s", g.name, d.driver.Submit(d.anyHost(), api.KindGuestStart, api.StartArgs{Guest: g.name}).Error)
		}
		if slices.Contains(interrupted, g) {
			d.tally.count(Restarts, true)
		}
	}
	if result.Cut == "" && trouble.CancelAt == 0 {
		d.checkIndependence(requests, result.Commands)
	}
	waiting := d.startAll(requests)
	if d.await(func() bool { return d.scratch() == nil }); d.scratch() != nil {
		violated("scratch volumes remain: %v", d.scratch())
	}
	d.checkReturn(requests)
	for _, g := range waiting {
		d.start(g, "")
	}
	for _, r := range requests {
		if r.Kind == api.KindHADisable {
			r.guest.restarts = false
		}
	}
	return result
}

// await lets up to ten minutes pass.
func (d day) await(done func() bool) {
	for n := 0; n < 30 && !done(); n++ {
		d.driver.Wait(20 * time.Second)
		d.observe()
	}
}

// checkIndependence repeats each failed command by itself, if all were on different guests. It must fail again.
func (d day) checkIndependence(requests []Request, results []api.Command) {
	for i, r := range requests {
		if d.scheduled || r.guest == nil || slices.ContainsFunc(requests[:i], func(o Request) bool { return o.guest == r.guest || shareVolume(o, r) }) {
			return
		}
	}
	for i, r := range requests {
		if results[i].Error != "" && len(requests) > 1 && d.driver.Submit(r.Host, r.Kind, r.Args).Error == "" {
			violated("a command failed because of those on other guests: %s: %s", r.Kind, results[i].Error)
		}
	}
}

// startAll starts the remaining guests with one typed command each, and lets all write. It returns those that wait for the failed host.
func (d day) startAll(requests []Request) (waiting []*guest) {
	d.repeatResolutions(requests)
	d.await(func() bool { return !strings.Contains(fmt.Sprint(d.driver.Unfinished()), api.KindClusterShutdown) })
	d.guests = slices.DeleteFunc(d.guests, func(g *guest) bool { return !g.running && affects(requests, g, destroys) })
	for _, g := range d.guests {
		if (len(d.definers(g)) == 0 || g.missed && !g.running) && d.failed != "" && !g.registered {
			continue
		}
		d.start(g, "")
		if !g.running {
			waiting = append(waiting, g)
			continue
		}
		g.rewritten = false
		d.writeBlocks(g, g.home, *d.current(g))
	}
	return waiting
}

// repeatResolutions ends the conflicts that were provoked for an interrupted guest.resolve.
func (d day) repeatResolutions(requests []Request) {
	for _, r := range requests {
		if r.Kind == api.KindGuestResolve {
			d.neutral(r.Kind, api.ResolveEditArgs{Guest: r.guest.name, Keep: api.KeepStored})
		}
	}
}

// restoreHosts returns the live hosts to service, because nothing starts on a drained one.
func (d day) restoreHosts() {
	for _, host := range d.liveHosts() {
		if d.drained {
			d.neutral(api.KindHostRestore, api.HostRestoreArgs{Host: host})
		}
	}
}

// start tries again only while the hosts are busy with commands.
func (d day) start(g *guest, host string) {
	defer func() { d.drained = d.drained && d.failed != "" }()
	d.await(func() bool {
		idle := len(d.driver.Unfinished()) == 0 && !d.scheduled
		d.restoreHosts()
		d.endPause(g)
		return g.running || d.neutral(api.KindGuestStart, api.StartArgs{Guest: g.name, On: host}) || idle
	})
	if !g.running && !d.awaitsState(g) {
		violated("a guest cannot be started: %s; unfinished commands: %v", g.name, d.driver.Unfinished())
	}
}

// awaitsState reports whether an unregistered guest is refused because the failed host may have its newest TPM state.
func (d day) awaitsState(g *guest) bool {
	if d.failed == "" || g.registered {
		return false
	}
	refusal := d.driver.Submit(d.anyHost(), api.KindGuestStart, api.StartArgs{Guest: g.name}).Error
	return strings.Contains(refusal, "TPM state may be on "+d.failed+", which is down")
}

// checkReturn verifies that a host which returns ends its commands, disturbs no guest, and can run each.
func (d day) checkReturn(requests []Request) {
	host, ran := d.failed, slices.DeleteFunc(slices.Clone(d.guests), func(g *guest) bool { return !g.running })
	d.recoverHost()
	allEnded := func() bool { return len(d.driver.Unfinished()) == 0 }
	d.await(allEnded)
	if d.driver.ResolveUnacknowledged() {
		d.Logf("  a command that was never acknowledged is resolved as failed")
		d.await(allEnded)
	}
	if !allEnded() {
		violated("commands do not end: %v", d.driver.Unfinished())
	}
	d.repeatResolutions(requests)
	for _, g := range ran {
		if !g.running {
			violated("a host that returned has stopped a guest: %s", g.name)
		}
		g.missed = g.missed || host != "" && !g.registered
		if host != "" && g.registered {
			d.stop(g)
			d.start(g, host)
		}
	}
}
