package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// disk is the model of a disk, which is attached to a guest or spare.
type disk struct {
	top        Layer
	content    content
	noSnapshot bool
	template   bool
	isRestored bool // a restore has created it, whatever its volume is called by now
	isLeftover bool // a relocation has left it beside its copy, or a revert has given up this restored disk
	// owner is the guest that had the disk. Outdated definitions may still name it, so no other guest gets it.
	owner *guest
}

type guest struct {
	uuid, name string
	// home has the current definition: the guest runs or last ran there, or was defined there.
	home                       string
	running, saved, registered bool
	restarts                   bool             // automatically
	disks                      map[string]*disk // by target
	snapshots                  map[string]snapshot
	// On a hostile day:
	medium    string // the first volume in its CD drive
	rewritten bool   // a command may have replaced its data
	// mayBePaused is set from a request to pause it until a resume has succeeded.
	mayBePaused bool
	// missed is set if a host may have missed a change of the unregistered guest while it was down.
	missed bool
}

type snapshot struct {
	contents map[string]content // by target
	excluded map[string]*disk   // those with snapshot='no'
}

type backup struct {
	partial  bool // a disk was excluded
	id       string
	of       *guest
	contents map[string]content // by target
	restored bool
	restarts bool // the guest was restarted automatically, as it is again after a restore that defines it anew
}

type file struct {
	path, format string
	content      content
}

// administrator is the state of one sequence.
type administrator struct {
	Site
	driver Driver
	tally  Tally
	random *rand.Rand // of the current step
	state  State
	serial int
	// awkwardNames makes every second guest a namesake of the one before it; see awkwardSuffix.
	awkwardNames bool

	guests  []*guest
	deleted []*guest
	latest  *guest           // of the previous step
	spare   map[string]*disk // by volume
	kept    map[string]bool  // volumes that only volume.delete may remove
	foreign map[string]bool  // volumes that existed before
	backups []*backup
	files   []file
	failed  string              // the host that is down
	left    []Domain            // its definitions
	old     map[string][]Domain // by host, an old copy of its definitions

	surprises []error // what commands have done without a word in their plans

	hostile            bool
	wanted             string // the command type that submit intercepts
	seeksRefusal       bool   // submit ends the sequence at a refusal that names a command
	scheduled, drained bool   // a backup policy runs; a host may be out of placement
	lostHost           bool   // a host has lost power, possibly with a guest that only it knew
}

// violation is the panic that ends a sequence.
type violation struct{ error }

func violated(format string, args ...any) { panic(violation{fmt.Errorf(format, args...)}) }

// attempt returns the violation that ends a function.
func attempt(f func()) (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case violation:
			err = p.error
		default:
			panic(p)
		}
	}()
	f()
	return nil
}

func must(err error) {
	if err != nil {
		panic(violation{err})
	}
}

func keys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func pick[T any](a *administrator, from []T) T { return from[a.random.IntN(len(from))] }

func (a *administrator) chance(percent int) bool { return a.random.IntN(100) < percent }

func (a *administrator) newName(kind string) string {
	a.serial++
	return fmt.Sprint(Prefix, "-", kind, a.serial)
}

func (a *administrator) newVolume() string {
	if a.chance(25) {
		return a.VGs[1] + "/" + a.newName("v")
	}
	return a.VGs[0] + "/" + a.newName("v")
}

func (a *administrator) otherVG(volume string) string {
	if strings.HasPrefix(volume, a.VGs[0]+"/") {
		return a.VGs[1]
	}
	return a.VGs[0]
}

func (a *administrator) liveHosts() []string { return keys(a.state.Hosts) }

func (a *administrator) anyHost() string { return pick(a, a.liveHosts()) }

// otherHost may return a host that is down.
func (a *administrator) otherHost(than string) string {
	return pick(a, slices.DeleteFunc(slices.Clone(a.Hosts), func(h string) bool { return h == than }))
}

func (a *administrator) definition(host string, g *guest) *Domain {
	return find(a.state.Hosts[host].Defined, g.uuid)
}

// definers returns the live hosts that define a guest.
func (a *administrator) definers(g *guest) []string {
	return slices.DeleteFunc(a.liveHosts(), func(h string) bool { return a.definition(h, g) == nil })
}

// current returns the document that describes a guest now, or nil if its host is down.
func (a *administrator) current(g *guest) *Domain {
	return cmp.Or(find(a.state.Hosts[g.home].Running, g.uuid), a.definition(g.home, g))
}

// anyGuest prefers the guest of the previous step, because faults need several steps on one guest.
func (a *administrator) anyGuest() *guest {
	if !a.hostile && a.chance(20) {
		a.latest = pick(a, a.guests)
	}
	return a.latest
}

func (a *administrator) anyDisk(g *guest) (target string, d *disk) {
	target = pick(a, keys(g.disks))
	return target, g.disks[target]
}

// anySpare returns a spare disk that passes a test, and creates one if necessary. It returns nil if that fails.
func (a *administrator) anySpare(suitable func(*disk) bool) *disk {
	names := slices.DeleteFunc(keys(a.spare), func(name string) bool { return !suitable(a.spare[name]) })
	if len(names) == 0 {
		return a.rawVolume()
	}
	return a.spare[pick(a, names)]
}

// anyVolume returns the disk of a guest, or a spare one.
func (a *administrator) anyVolume() *disk {
	if len(a.spare) > 0 && a.chance(30) {
		return a.spare[pick(a, keys(a.spare))]
	}
	_, d := a.anyDisk(a.anyGuest())
	return d
}

func (a *administrator) addSpare(l Layer, c content) *disk {
	a.spare[l.Volume] = &disk{top: l, content: c}
	return a.spare[l.Volume]
}

func (g *guest) contents() map[string]content {
	all := map[string]content{}
	for target, d := range g.disks {
		all[target] = d.content
	}
	return all
}

func (g *guest) freeTarget() string {
	for c := 'a'; ; c++ {
		if target := "vd" + string(c); g.disks[target] == nil {
			return target
		}
	}
}

func (a *administrator) attached(g *guest, target string, d *disk) {
	delete(a.spare, d.top.Volume)
	g.disks[target], d.owner = d, g
}

func (a *administrator) detached(g *guest, target string) {
	a.spare[g.disks[target].top.Volume] = g.disks[target]
	delete(g.disks, target)
}

// command submits a command on a random host and checks the cluster afterwards. If the command succeeds, its result is
// decoded and then apply updates the model. Otherwise nothing may have changed.
func command[R any](a *administrator, kind string, args any, apply func(R, api.Command)) bool {
	host, before := a.anyHost(), a.state
	text, err := json.Marshal(args)
	must(err)
	c := a.submitAndObserve(host, kind, args)
	a.Logf("    %s: %s %s: %s", host, kind, text, cmp.Or(c.Error, c.Outcome))
	if c.Error == "" && c.Finished.IsZero() {
		violated("a command does not end: %s is %s: %s", kind, c.State, c.Why)
	}
	a.tally.count(kind, c.Error == "")
	if c.Error == "" {
		var result R
		if err := json.Unmarshal(c.Answer, &result); err != nil {
			violated("%s has no result: %w", kind, err)
		}
		apply(result, c)
	} else if !a.hostile {
		a.checkRefusal(kind, string(text), c.Error)
		for _, name := range keys(a.state.Volumes) {
			if before.Volumes[name] == nil && !isInternal(name) {
				violated("a command that failed left a volume: %s", name)
			}
		}
	}
	a.check()
	return c.Error == ""
}

// neutral runs a command that must not change what the model sees.
func (a *administrator) neutral(kind string, args any) bool {
	return command(a, kind, args, func(struct{}, api.Command) {})
}

// run runs a program without checking the cluster.
func (a *administrator) run(host, stdin string, argv ...string) bool {
	err := a.driver.Run(host, stdin, argv...)
	a.state.isOutdated = true
	outcome := "ok"
	if err != nil {
		outcome = strings.Join(strings.Fields(err.Error()), " ")
	}
	a.Logf("    %s: %s: %s", host, strings.Join(argv, " "), outcome)
	if argv[0] == "virsh" {
		a.tally.count("virsh."+argv[1], err == nil)
	}
	return err == nil
}

// virsh runs a virsh command and checks the cluster afterwards.
func (a *administrator) virsh(host string, args ...string) bool {
	ok := a.run(host, "", append([]string{"virsh"}, args...)...)
	a.observe()
	return ok
}

func (a *administrator) define(host, doc string) bool {
	return a.run(host, doc, "virsh", "define", "/dev/stdin")
}

func (a *administrator) observe() {
	a.state = a.driver.Observe()
	a.check()
}
