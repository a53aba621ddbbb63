package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/admin"
	"virtlvm/test/fakevirt"
)

// fleetSim runs the schedules of TestSimHA that have several guests and real commands.
type fleetSim struct {
	*fleet
	rand    *rand.Rand
	tally   *tally
	written byte // the first block of the disk of db
}

// schedule is one event, after which all hosts return and all guests must run.
func (s *fleetSim) schedule() {
	events := map[string]func(){
		"fleet: host failure": s.failHost, "fleet: site failure": s.failSite, "fleet: power cut during a drain": s.drainAndCut,
		"fleet: power cut during a merge": s.mergeAndCut, "fleet: planned shutdown": s.shutDown,
		"fleet: link failure": s.cutLink, "fleet: request through the SAN": s.evacuate, "fleet: reboot": s.reboot,
	}
	name := sortedKeys(events)[s.rand.IntN(len(events))]
	s.t.Cleanup(func(at time.Time, places map[string]string) func() {
		return func() {
			if s.t.Failed() {
				s.t.Log(at, name, places)
			}
		}
	}(time.Now(), s.places()))
	schedule{tally: s.tally}.count("schedules")
	schedule{tally: s.tally}.count(name)
	s.calls("")
	events[name]()
	s.repair()
}

// repair boots the hosts, and makes the guests count as stable.
func (s *fleetSim) repair() {
	for _, h := range s.hosts {
		if s.stop[h] == nil {
			s.Recover(h.Name)
		}
	}
	for guest, host := range s.awaitRunning(len(s.policies)) {
		r := s.c.Hosts[host].Node().Registry
		e, _ := r.Lookup(guest)
		s.eventually(func() error {
			return r.Change(ctx, e.UUID, func(g *registration.Guest) error { g.Run.Attempts = nil; return nil })
		})
	}
}

func (s *fleetSim) eventually(try func() error) {
	s.t.Helper()
	for i, err := 0, try(); err != nil; i, err = i+1, try() {
		require.Less(s.t, i, 30, "%v\n%s", err, s.problems())
		time.Sleep(10 * time.Second)
	}
}

// insist repeats a command that an interrupted one may still block.
func (s *fleetSim) insist(kind string, args any) {
	s.t.Helper()
	s.eventually(func() error {
		if c := s.submit(kind, args); c.Error != "" {
			return fmt.Errorf("%s: %s", kind, c.Error)
		}
		return nil
	})
}

func (s *fleetSim) anyHost() *Host { return s.hosts[s.rand.IntN(len(s.hosts))] }

// begin submits a command, and lets it run for a moment.
func (s *fleetSim) begin(kind string, args any, longest time.Duration) {
	s.submitOn(s.anyHost(), kind, args)
	time.Sleep(time.Duration(s.rand.Int64N(int64(longest))))
}

func (s *fleetSim) failHost() {
	s.insist(api.KindClusterBalance, api.BalanceArgs{})
	time.Sleep(5 * time.Second)
	s.cut(s.anyHost())
	s.awaitRunning(len(s.policies))
	s.requireApart()
}

func (s *fleetSim) failSite() {
	s.cut(s.hosts...)
	time.Sleep(time.Duration(s.rand.IntN(300)) * time.Second)
	for _, i := range s.rand.Perm(3)[s.rand.IntN(2):] {
		s.powerOn(s.hosts[i])
		time.Sleep(time.Duration(s.rand.IntN(8)) * time.Second)
	}
	s.awaitRunning(len(s.policies))
	s.requireBootOrder()
	s.requireApart()
}

func (s *fleetSim) drainAndCut() {
	host := s.anyHost().Name
	s.begin(api.KindHostDrain, api.DrainArgs{Host: host}, 3*time.Second)
	victim := s.anyHost()
	s.cut(victim)
	time.Sleep(30 * time.Second)
	for _, q := range s.c.alive() { // libvirt notices that the source is gone
		if q.Async == "migration in" {
			require.NoError(s.t, q.host.Virt.ConnectionLost(ctx, q.Guest))
		}
	}
	s.repair()
	s.insist(api.KindHostRestore, api.HostRestoreArgs{Host: host})
}

func (s *fleetSim) mergeAndCut() {
	snapshot, host := api.GuestSnapshotArgs{Guest: "db", Name: "s"}, s.places()["db"]
	s.insist(api.KindSnapshotCreate, snapshot)
	s.written++
	s.Write(host, "db", "vda", 1<<20, s.written)
	s.begin(api.KindSnapshotDelete, snapshot, 2*time.Second)
	s.cut(s.c.Hosts[host])
	s.awaitRunning(len(s.policies))
	s.repair()
	if left, _ := s.Snapshots(host, "db"); len(left) > 0 {
		schedule{tally: s.tally}.count("fleet: merge interrupted")
		s.insist(api.KindSnapshotDelete, snapshot)
	}
	layers := s.layersOn(s.c.Hosts[s.places()["db"]], "db", "vda")
	s.asQEMU(layers, "qemu-io", "-c", fmt.Sprintf("read -P %d 1M %d", s.written, admin.BlockSize))
}

func (s *fleetSim) shutDown() {
	s.must(api.KindClusterShutdown, api.ShutdownArgs{})
	s.Fail(s.anyHost().Name)
	require.Empty(s.t, s.places())
	s.must(api.KindClusterStart, api.ClusterStartArgs{})
	s.requireBootOrder()
	s.requireApart()
}

// cutLink sometimes isolates the host too, and cuts the power of any host during the failover.
func (s *fleetSim) cutLink() {
	h := s.anyHost()
	if h.setUplink(false); s.rand.IntN(2) == 0 {
		h.isolate()
		if time.Sleep(time.Duration(60+s.rand.IntN(20)) * time.Second); s.rand.IntN(2) == 0 {
			s.cut(s.anyHost())
		}
	}
	s.awaitEmpty(h)
	s.reconnect(h)
	skipNoReturn(s.hosts)
}

func (s *fleetSim) reconnect(h *Host) {
	h.setUplink(true)
	s.c.Cut.Set(nil)
	time.Sleep(time.Minute)
}

// evacuate cuts the power of any host during the request.
func (s *fleetSim) evacuate() {
	h := s.anyHost()
	h.isolate()
	s.begin(api.KindHostEvacuate, api.EvacuateHostArgs{Host: h.Name}, 15*time.Second)
	s.cut(s.anyHost())
	time.Sleep(4 * time.Minute)
	s.reconnect(h)
	s.repair()
	s.insist(api.KindHostRestore, api.HostRestoreArgs{Host: h.Name})
}

func (s *fleetSim) reboot() {
	h := s.anyHost()
	time.Sleep(5 * time.Second) // the handoffs of the last schedule end
	require.Empty(s.t, s.shutDownHost(h).Error)
	require.Len(s.t, s.places(), len(s.policies))
	s.Recover(h.Name)
	time.Sleep(time.Minute)
}

// slowMigrations gives each step of a migration time, so that a power cut can hit it.
func slowMigrations(fakevirt.Step) error {
	time.Sleep(200 * time.Millisecond)
	return nil
}

// slowMerges does the same before and after QEMU merges a layer.
type slowMerges struct{ deps.Virt }

func (v slowMerges) BlockCommit(ctx context.Context, uuid, target string, depth int) error {
	if time.Sleep(700 * time.Millisecond); ctx.Err() != nil {
		return ctx.Err()
	}
	defer time.Sleep(700 * time.Millisecond)
	return v.Virt.BlockCommit(ctx, uuid, target, depth)
}
