package ha

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/san/lease"
)

var (
	forecastClusters = flag.Uint64("forecast.clusters", 50, "number of random clusters for TestForecastHolds")
	forecastSeed     = flag.Uint64("forecast.seed", 1, "seed of its first cluster")
)

// site is a cluster of unequal hosts. Its records and memory are simulated; the verdicts on memory and the supervisors are the real ones.
type site struct {
	mu      sync.Mutex
	hosts   []*machine
	entries []registration.Entry
	guests  map[string]*workload
}

type machine struct {
	name               string
	id                 int
	memory             int64
	lacks              string // a network
	noUplink           string // another
	isDrained, isDead  bool
	isSilent, unwarded bool // the latter has no watchdog
	arriving           []placement.Resident
}

type workload struct {
	memory, used int64
	network      string
}

func (s *site) addHost(gibibytes int64) *machine {
	h := &machine{name: fmt.Sprintf("kvm-%c", 'a'+len(s.hosts)), id: len(s.hosts) + 1, memory: gibibytes << 30}
	s.hosts = append(s.hosts, h)
	return h
}

func (s *site) addGuest(name string, on *machine, gibibytes int64) *registration.Guest {
	if s.guests == nil {
		s.guests = map[string]*workload{}
	}
	s.guests[name] = &workload{memory: gibibytes << 30, network: "lan"}
	record := &registration.Guest{
		Definition: registration.Definition{XML: name, Digest: name},
		Run:        registration.Run{Wanted: true, Open: true, Host: registration.Host{Name: on.name, ID: on.id, Watchdog: !on.unwarded}},
		HA:         &registration.Policy{MaxRestarts: 5},
	}
	s.entries = append(s.entries, registration.Entry{UUID: name, Name: name, Guest: record})
	return record
}

func randomSite(random *rand.Rand) *site {
	s := &site{}
	chance := func(percent int) bool { return random.IntN(100) < percent }
	network := func() string { return fmt.Sprint("net", random.IntN(3)) }
	for range 2 + random.IntN(4) {
		h := s.addHost(8 + random.Int64N(56))
		h.isDrained = chance(8)
		h.unwarded = chance(5)
		if chance(25) {
			h.lacks = network()
		}
		if chance(10) {
			h.noUplink = network()
		}
	}

	for i := range 3 + random.IntN(25) {
		name := fmt.Sprintf("vm%02d", i)
		on := s.hosts[random.IntN(len(s.hosts))]
		record := s.addGuest(name, on, 1+random.Int64N(12))
		guest := s.guests[name]
		guest.network = network()
		guest.used = guest.memory / 4 * random.Int64N(5)
		record.HA.Priority = random.IntN(3)
		if chance(4) {
			record.HA.MaxRestarts = 0
		}
		if chance(20) {
			record.OwnRules.Hosts = api.SortedSet([]string{on.name, s.hosts[random.IntN(len(s.hosts))].name})
		}
		if chance(25) {
			record.OwnRules.Apart = fmt.Sprint("apart", random.IntN(2))
		} else if chance(20) {
			record.OwnRules.Together = fmt.Sprint("together", random.IntN(2))
		}
		if chance(15) {
			record.HA = nil
		}
	}
	return s
}

func (s *site) Entries() []registration.Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.entries)
}

func (*site) Reread(context.Context, string, ...string) error { return nil }

func (s *site) Hosts(context.Context, string) (map[int]lease.Host, error) {
	table := map[int]lease.Host{}
	for _, h := range s.hosts {
		table[h.id] = lease.Host{Name: h.name, State: map[bool]model.HostState{false: model.HostLive, true: model.HostDead}[h.isDead]}
	}
	return table, nil
}

func (s *site) load(h *machine, entries []registration.Entry) placement.Load {
	load := placement.Load{Total: h.memory, Free: h.memory, Limit: h.memory, Arriving: h.arriving}
	for _, e := range entries {
		if guest := s.guests[e.UUID]; e.Guest.Run.Host.Name == h.name {
			load.Guests = append(load.Guests, placement.Resident{UUID: e.UUID, Memory: guest.memory})
			load.Free -= guest.used
		}
	}
	return load
}

func (s *site) evaluate(h *machine, guests []placement.Guest) (fits []placement.Fit) {
	load := s.load(h, s.Entries())
	for _, g := range guests {
		guest := s.guests[g.Name]
		fit := load.Fit(placement.Resident{UUID: g.Name, Memory: guest.memory})
		if h.isDrained || h.unwarded {
			fit.Problems = []string{"it is drained, or has no watchdog"}
		}
		if h.lacks == guest.network {
			fit.Problems = append(fit.Problems, "it lacks "+guest.network)
		}
		if h.noUplink == guest.network {
			fit.NoUplink = []string{guest.network}
		}
		fits = append(fits, fit)
	}
	return fits
}

func (s *site) survey(_ context.Context, names []string, guests ...placement.Guest) (answers placement.Survey) {
	for _, h := range s.hosts {
		if !slices.Contains(names, h.name) {
			continue
		}
		c := &placement.Candidate{Host: h.name, Fits: s.evaluate(h, guests), Load: s.load(h, s.Entries()), Silent: h.isSilent}
		if h.isSilent {
			c.Fits = slices.Repeat([]placement.Fit{{Problems: []string{"no answer"}}}, len(guests))
		}
		answers = append(answers, c)
	}
	return answers
}

// member is the Registry of one host of a site.
type member struct {
	*site
	host *machine
}

func (member) Rejoin(context.Context, string) error { return nil }
func (member) Problem(string) string                { return "" }

// Restart lets the guest use all its memory.
func (m member) Restart(_ context.Context, uuid string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	entry := &m.entries[slices.IndexFunc(m.entries, func(e registration.Entry) bool { return e.UUID == uuid })]
	record := *entry.Guest
	record.Run.Serial++
	record.Run.Host = registration.Host{Name: m.host.name, ID: m.host.id, Watchdog: true}
	record.Run.Attempts = []registration.Attempt{{Host: m.host.name}}
	entry.Guest = &record
	m.guests[uuid].used = m.guests[uuid].memory
	return nil
}

// fail lets a host die, and runs the supervisors of the others until nothing can change any more. It returns how long that took.
func (s *site) fail(ctx context.Context, failed *machine) time.Duration {
	now := time.Hour
	var supervisors []*Supervisor
	for _, h := range s.hosts {
		if h == failed {
			continue
		}
		e := &env.Env{
			Host: h.name, Log: slog.New(slog.DiscardHandler), Now: time.Now, Uptime: func() time.Duration { return now },
			Branch: func(ctx context.Context, _ string) context.Context { return ctx },
		}
		supervisor := &Supervisor{
			Env: e, Health: health.NewBoard(e), Registry: member{s, h}, Unable: func(context.Context) error { return nil },
			Evaluate: func(_ context.Context, guests ...placement.Guest) []placement.Fit { return s.evaluate(h, guests) },
		}
		supervisor.Pass(ctx)
		supervisors = append(supervisors, supervisor)
	}

	failed.isDead = true
	began := now
	for now < began+20*time.Minute {
		pause := idlePause
		for _, supervisor := range supervisors {
			pause = min(pause, supervisor.Pass(ctx))
		}
		if !slices.ContainsFunc(supervisors, func(supervisor *Supervisor) bool { return s.mayYetRestart(supervisor, failed) }) {
			break
		}
		now += pause
	}
	return now - began
}

// mayYetRestart reports whether a guest is down that a host has not refused. A refusal is final, because no memory is freed.
func (s *site) mayYetRestart(supervisor *Supervisor, failed *machine) bool {
	return slices.ContainsFunc(s.entries, func(e registration.Entry) bool {
		isDue := isProtected(e) && e.Guest.Run.Host.Name == failed.name && e.Guest.HA.MaxRestarts > 0 && !failed.unwarded
		return isDue && e.Rules().Allows(supervisor.Host) && supervisor.turns[e.UUID].problem == nil
	})
}

func (s *site) hostOf(guest string) string {
	return s.entries[slices.IndexFunc(s.entries, func(e registration.Entry) bool { return e.UUID == guest })].Guest.Run.Host.Name
}

func (s *site) isOvercommitted(host string) bool {
	h := s.hosts[slices.IndexFunc(s.hosts, func(h *machine) bool { return h.name == host })]
	return s.load(h, s.entries).Overcommit() != ""
}

// Every guest that is called protected runs after the failure of its host. Each other one has its cause named, and stays down or
// runs on a host that is overcommitted.
func TestForecastHolds(t *testing.T) {
	outcomes := map[string]int{}
	for seed := *forecastSeed; seed < *forecastSeed+*forecastClusters; seed++ {
		random := rand.New(rand.NewPCG(seed, 0))
		s := randomSite(random)
		failed := s.hosts[random.IntN(len(s.hosts))]
		fates := Foresee(t.Context(), s, s.survey).Fates[failed.name]
		own := slices.DeleteFunc(s.Entries(), func(e registration.Entry) bool { return !isProtected(e) || s.hostOf(e.UUID) != failed.name })
		require.Len(t, fates, len(own), "seed %d", seed)

		s.fail(t.Context(), failed)
		for _, fate := range fates {
			host := s.hostOf(fate.UUID)
			about := fmt.Sprintf("seed %d: %s, and it is on %s", seed, fate, host)
			outcomes[fate.Outcome]++
			if host != failed.name && host != fate.To {
				outcomes["on another host"]++
			}
			if fate.Outcome == api.OutcomeRestarts {
				assert.NotEqual(t, failed.name, host, about)
				continue
			}
			assert.NotEmpty(t, fate.Reason, about)
			assert.True(t, host == failed.name || s.isOvercommitted(host), about)
		}
	}
	t.Logf("%d clusters: %v", *forecastClusters, outcomes)
	if *forecastClusters >= 50 {
		assert.Subset(t, slices.Collect(maps.Keys(outcomes)), []string{api.OutcomeRestarts, api.OutcomeOvercommits, api.OutcomeStaysDown})
	}
}

func TestAuditNamesTheCauses(t *testing.T) {
	s := &site{}
	a := s.addHost(24)
	s.addGuest("big", a, 13)
	s.addGuest("huge", a, 30)
	s.addGuest("idle", s.addHost(24), 13)
	s.addHost(64).lacks = "lan"
	count, warnings := Audit(t.Context(), s, s.survey)
	assert.Equal(t, 3, count)
	assert.Equal(t, []string{
		"kvm-c cannot restart big, huge, idle: it lacks lan",
		"if kvm-a fails, big restarts only by overcommitting kvm-b: its guests would have 26.00 GiB of memory, and the limit is 24.00 GiB",
		"if kvm-a fails, no host can restart huge: kvm-b (not enough memory: 30.00 GiB required, 24.00 GiB available), kvm-c (it lacks lan)",
		"if kvm-b fails, idle restarts only by overcommitting kvm-a: its guests would have 56.00 GiB of memory, and the limit is 24.00 GiB",
	}, warnings)
}

func TestGuestThatDependsOnASilentHostIsUnknown(t *testing.T) {
	s := &site{}
	s.addGuest("vm", s.addHost(8), 1)
	s.addHost(8).isSilent = true
	takeover, reasons := Foresee(t.Context(), s, s.survey).Takeover("kvm-a")
	assert.Equal(t, api.Unknown, takeover)
	assert.Equal(t, []string{"it is unknown whether a host can restart vm: kvm-b (no answer)"}, reasons)

	s.addHost(8)
	takeover, _ = Foresee(t.Context(), s, s.survey).Takeover("kvm-a")
	assert.Equal(t, api.TakeoverPossible, takeover)
}

func TestGuestWithAnUnreadableRecordMayRunOnAnyHost(t *testing.T) {
	s := &site{}
	s.addGuest("vm", s.addHost(8), 1)
	s.addHost(8)
	s.entries[0].Err = context.DeadlineExceeded
	takeover, _ := Foresee(t.Context(), s, s.survey).Takeover("kvm-b")
	assert.Equal(t, api.Unknown, takeover)
}

func TestPlanWarnsOnlyOfTheProtectionThatItEnds(t *testing.T) {
	s := &site{}
	a := s.addHost(8)
	s.addGuest("vm", a, 4)
	s.addGuest("lost", a, 30).HA.Priority = -1
	s.addHost(8)
	warnings := func(change Change) (all []api.Warning) {
		WarnOfChange(api.CollectWarnings(t.Context(), &all), s, s.survey, change)
		return all
	}
	start := func(gibibytes int64) Change {
		return Change{Moves: []Move{{Resident: placement.Resident{UUID: "new", Memory: gibibytes << 30}, To: "kvm-b"}}}
	}

	assert.Empty(t, warnings(start(4)))
	confine := func(g *registration.Guest) { g.HA.Hosts = []string{"kvm-a"} }
	for _, change := range []Change{start(5), {Drained: "kvm-b"}, {Edited: "vm", Edit: confine}} {
		all := warnings(change)
		require.Len(t, all, 1)
		assert.Contains(t, all[0].Message, "this leaves vm unprotected: if kvm-a fails, no host can restart vm")
	}
	assert.Empty(t, s.entries[0].Guest.HA.Hosts)

	s.hosts[1].arriving = []placement.Resident{start(5).Moves[0].Resident}
	assert.Len(t, warnings(start(5)), 1, "the claim of the command is part of its change")
	s.hosts[1].arriving = []placement.Resident{start(4).Moves[0].Resident}
	assert.Empty(t, warnings(start(4)), "and counts once")
	s.hosts[1].arriving = nil

	assert.Empty(t, warnings(Change{Overcommit: 0.5}))
	assert.Contains(t, warnings(Change{Overcommit: 0.4})[0].Message, "vm restarts only by overcommitting kvm-b")

	s.guests["new"] = &workload{memory: 9 << 30, network: "lan"}
	created := start(9)
	created.Moves[0].To = "kvm-a"
	created.Created = &registration.Entry{UUID: "new", Name: "new", Guest: &registration.Guest{HA: &registration.Policy{MaxRestarts: 1}}}
	assert.Contains(t, warnings(created)[0].Message, "this leaves new unprotected")

	s.hosts[1].isSilent = true
	assert.Len(t, warnings(Change{Drained: "kvm-b"}), 1, "a host can be drained although it does not answer")
}

// crowdedSite has hosts that are full of idle guests, and the guest vm on the first.
func crowdedSite(hosts int) (*site, *registration.Guest) {
	s := &site{}
	vm := s.addGuest("vm", s.addHost(8), 4)
	for i := 1; i < hosts; i++ {
		s.addGuest(fmt.Sprint("idle", i), s.addHost(8), 8)
	}
	return s, vm
}

func TestRestartThatOvercommitsWaitsBriefly(t *testing.T) {
	for _, hosts := range []int{2, 3, 4, 16} {
		s, _ := crowdedSite(hosts)
		assert.LessOrEqual(t, s.fail(t.Context(), s.hosts[0]), 30*time.Second, "%d hosts", hosts)
		assert.NotEqual(t, "kvm-a", s.hostOf("vm"))

		s, vm := crowdedSite(hosts)
		vm.OwnRules.Apart = "pair"
		s.entries[1].Guest.OwnRules.Apart = "pair"
		assert.LessOrEqual(t, s.fail(t.Context(), s.hosts[0]), 80*time.Second, "%d hosts", hosts)
		assert.Equal(t, hosts == 2, s.hostOf("vm") == "kvm-b", "%d hosts", hosts)
		assert.NotEqual(t, "kvm-a", s.hostOf("vm"))
	}
}

func TestHostWithRoomComesFirstFromAnyPlace(t *testing.T) {
	const hosts = 16
	for roomy := 1; roomy < hosts; roomy++ {
		s, _ := crowdedSite(hosts)
		s.hosts[roomy].memory = 12 << 30
		assert.LessOrEqual(t, s.fail(t.Context(), s.hosts[0]), 20*time.Second)
		assert.Equal(t, s.hosts[roomy].name, s.hostOf("vm"))
	}
}

func TestAlarmNamesASingleGuestOnce(t *testing.T) {
	s, _ := crowdedSite(2)
	condition := func() string { return Foresee(t.Context(), s, s.survey).Problems("kvm-a")[0].Condition() }
	const cause = "kvm-b (its guests would have 12.00 GiB of memory, and the limit is 8.00 GiB)"
	assert.Contains(t, condition(), "the other hosts lack the memory for vm: "+cause)
	s.addGuest("web", s.hosts[0], 1).HA.Priority = -1
	assert.Contains(t, condition(), "for vm, web: in the case of vm, "+cause)
}
