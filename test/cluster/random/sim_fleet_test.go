package random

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
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/fakevirt"
)

// fleetSim runs the schedules of TestSimHA that have several guests and real commands.
type fleetSim struct {
	*rig.Fleet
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
		"fleet: silent host beside a deletion": s.destroyBesideSilence,
	}
	name := cluster.SortedKeys(events)[s.rand.IntN(len(events))]
	s.T.Cleanup(func(at time.Time, places map[string]string) func() {
		return func() {
			if s.T.Failed() {
				s.T.Log(at, name, places)
			}
		}
	}(time.Now(), s.Places()))
	schedule{tally: s.tally}.count("schedules")
	schedule{tally: s.tally}.count(name)
	s.Calls("")
	events[name]()
	s.repair()
}

// repair boots the hosts, and makes the guests count as stable.
func (s *fleetSim) repair() {
	for _, h := range s.Hosts {
		if s.StopLoops[h] == nil {
			s.Recover(h.Name)
		}
	}
	for guest, host := range s.AwaitRunning(len(s.Policies)) {
		r := s.Cluster.Hosts[host].Node().Registry
		e, _ := r.Lookup(guest)
		s.eventually(func() error {
			return r.Change(ctx, e.UUID, func(g *registration.Guest) error { g.Run.Attempts = nil; return nil })
		})
	}
}

func (s *fleetSim) eventually(try func() error) {
	s.T.Helper()
	for i, err := 0, try(); err != nil; i, err = i+1, try() {
		require.Less(s.T, i, 30, "%v\n%s", err, s.Problems())
		time.Sleep(10 * time.Second)
	}
}

// insist repeats a command that an interrupted one may still block.
func (s *fleetSim) insist(kind string, args any) {
	s.T.Helper()
	s.eventually(func() error {
		if c := s.SubmitOnLast(kind, args); c.Error != "" {
			return fmt.Errorf("%s: %s", kind, c.Error)
		}
		return nil
	})
}

func (s *fleetSim) anyHost() *cluster.Host { return s.Hosts[s.rand.IntN(len(s.Hosts))] }

// begin submits a command, and lets it run for a moment.
func (s *fleetSim) begin(kind string, args any, longest time.Duration) {
	s.SubmitOn(s.anyHost(), kind, args)
	time.Sleep(time.Duration(s.rand.Int64N(int64(longest))))
}

func (s *fleetSim) failHost() {
	s.insist(api.KindClusterBalance, api.BalanceArgs{})
	time.Sleep(5 * time.Second)
	s.Cut(s.anyHost())
	s.AwaitRunning(len(s.Policies))
	s.RequireApart()
}

func (s *fleetSim) failSite() {
	s.Cut(s.Hosts...)
	time.Sleep(time.Duration(s.rand.IntN(300)) * time.Second)
	for _, i := range s.rand.Perm(3)[s.rand.IntN(2):] {
		s.PowerOn(s.Hosts[i])
		time.Sleep(time.Duration(s.rand.IntN(8)) * time.Second)
	}
	s.AwaitRunning(len(s.Policies))
	s.RequireBootOrder()
	s.RequireApart()
}

func (s *fleetSim) drainAndCut() {
	host := s.anyHost().Name
	s.begin(api.KindHostDrain, api.DrainArgs{Host: host}, 3*time.Second)
	victim := s.anyHost()
	s.Cut(victim)
	time.Sleep(30 * time.Second)
	for _, q := range s.Cluster.Alive() { // libvirt notices that the source is gone
		if q.Async == "migration in" {
			require.NoError(s.T, q.Host.Virt.ConnectionLost(ctx, q.Guest))
		}
	}
	s.repair()
	s.insist(api.KindHostRestore, api.HostRestoreArgs{Host: host})
}

func (s *fleetSim) mergeAndCut() {
	snapshot, host := api.GuestSnapshotArgs{Guest: "db", Name: "s"}, s.Places()["db"]
	s.insist(api.KindSnapshotCreate, snapshot)
	s.written++
	s.Write(host, "db", "vda", 1<<20, s.written)
	s.begin(api.KindSnapshotDelete, snapshot, 2*time.Second)
	s.Cut(s.Cluster.Hosts[host])
	s.AwaitRunning(len(s.Policies))
	s.repair()
	if left, _ := s.Snapshots(host, "db"); len(left) > 0 {
		schedule{tally: s.tally}.count("fleet: merge interrupted")
		s.insist(api.KindSnapshotDelete, snapshot)
	}
	layers := s.LayersOn(s.Cluster.Hosts[s.Places()["db"]], "db", "vda")
	s.AsQEMU(layers, "qemu-io", "-c", fmt.Sprintf("read -P %d 1M %d", s.written, admin.BlockSize))
}

func (s *fleetSim) shutDown() {
	s.Must(api.KindClusterShutdown, api.ShutdownArgs{})
	s.Fail(s.anyHost().Name)
	require.Empty(s.T, s.Places())
	s.Must(api.KindClusterStart, api.ClusterStartArgs{})
	s.RequireBootOrder()
	s.RequireApart()
}

// cutLink sometimes isolates the host too, and cuts the power of any host during the failover.
func (s *fleetSim) cutLink() {
	h := s.anyHost()
	if h.SetUplink(false); s.rand.IntN(2) == 0 {
		h.Isolate()
		if time.Sleep(time.Duration(60+s.rand.IntN(20)) * time.Second); s.rand.IntN(2) == 0 {
			s.Cut(s.anyHost())
		}
	}
	s.AwaitEmpty(h)
	s.reconnect(h)
	cluster.SkipNoReturn(s.Hosts)
}

func (s *fleetSim) reconnect(h *cluster.Host) {
	h.SetUplink(true)
	s.Cluster.Cut.Set(nil)
	time.Sleep(time.Minute)
}

// evacuate cuts the power of any host during the request.
func (s *fleetSim) evacuate() {
	h := s.anyHost()
	h.Isolate()
	s.begin(api.KindHostEvacuate, api.EvacuateHostArgs{Host: h.Name}, 15*time.Second)
	s.Cut(s.anyHost())
	time.Sleep(4 * time.Minute)
	s.reconnect(h)
	s.repair()
	s.insist(api.KindHostRestore, api.HostRestoreArgs{Host: h.Name})
}

func (s *fleetSim) reboot() {
	h := s.anyHost()
	time.Sleep(5 * time.Second) // the handoffs of the last schedule end
	require.Empty(s.T, s.ShutDownHost(h).Error)
	require.Len(s.T, s.Places(), len(s.Policies))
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
