package random

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

var (
	haSchedules = flag.Int("ha.schedules", 100, "number of schedules of TestSimHA")
	haSeed      = flag.Uint64("ha.seed", 1, "seed of the first batch of TestSimHA; 0 selects a random one")
)

// haBatch is the number of consecutive schedules on one cluster, each starting where the previous one has ended.
const haBatch = 25

// One batch in fleetShare runs on a fleet, whose schedules cost much more.
const fleetShare = 40

// TestSimHA runs random schedules of operations and faults on a guest with automatic restart. It checks that the guest
// never has two writers, never starts after a deliberate stop or with outdated state, and runs in the end, on a host with an
// uplink if there is one. It is never given up without a better host or a timely request. While half-dead hosts
// keep it down, a critical alarm is delivered. On a fleet, the test
// also checks priorities and keep-apart groups, and interrupts real drains and merges.
func TestSimHA(t *testing.T) {
	suite.Sweep(t)
	batches, seed := (*haSchedules+haBatch-1)/haBatch, *haSeed
	if suite.Sampled() {
		batches = 1
	}
	if seed == 0 {
		seed = rand.Uint64N(1 << 40)
	}
	counts := &tally{n: map[string]int{}}
	t.Cleanup(func() { t.Logf("%v", counts.n) })
	for i := range uint64(batches) {
		t.Run(fmt.Sprint("seed ", seed+i), func(t *testing.T) {
			t.Parallel()
			if (seed+i)%fleetShare == 2 {
				rig.WithFleet(t, func(_ *testing.T, f *rig.Fleet) {
					s := &fleetSim{Fleet: f, rand: rand.New(rand.NewPCG(seed+i, 0)), tally: counts}
					f.Step = slowMigrations
					f.EnableFailover()
					for range haBatch {
						s.schedule()
					}
				}, func(_ *cluster.Host, d *deps.Deps) { d.Virt = slowMerges{d.Virt} })
				return
			}
			synctest.Test(t, func(t *testing.T) {
				s := newHASim(t, seed+i, counts)
				for range haBatch {
					s.schedule()
				}
			})
		})
	}
}

// haSim has two or three hosts. In some clusters, the third has a release that predates registration.
type haSim struct {
	*cluster.Cluster
	outages
	t      *testing.T
	rand   *rand.Rand
	counts *tally
	hosts  []*cluster.Host // of the current release
	off    map[*cluster.Host]bool
	lost   map[*cluster.Host]bool // has lost the storage in this schedule

	mu         sync.Mutex
	story      []string
	wanted     bool // by the administrator
	manual     bool // the administrator is starting or migrating the guest
	written    int  // the guest's TPM state
	stored     int  // the newest state that was due to be in the record
	cutAt      string
	diskFailed bool // on the guest's host alone
	bad        string
}

func newHASim(t *testing.T, seed uint64, counts *tally) *haSim {
	t.Helper()
	s := &haSim{t: t, rand: rand.New(rand.NewPCG(seed, 0)), counts: counts, off: map[*cluster.Host]bool{}, lost: map[*cluster.Host]bool{}}
	s.outages = outages{
		downSince: map[*cluster.Host]time.Time{}, connected: map[*cluster.Host]time.Time{}, cutOff: map[*cluster.Host]time.Time{},
		children: map[string]command.Child{},
	}
	names := []string{"kvm-a", "kvm-b", "kvm-c"}[:2+s.rand.IntN(2)]
	s.Cluster = cluster.NewWith(t, cluster.Options{Hosts: names, VGs: []san.VGSpec{{Name: "vg_san"}}, Memory: true})
	_, err := s.SAN.AddLV("vg_san", san.LVSpec{Name: "vm1", Size: 4 << 20})
	require.NoError(t, err)
	doc := bytes.Replace(cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1"}), []byte("</devices>"),
		[]byte("<tpm><backend type='emulator'/></tpm></devices>"), 1)
	for i, name := range names {
		h := s.Hosts[name]
		h.SetUplink(true)
		if i == 2 && s.rand.IntN(3) == 0 {
			h.Release.Set(cluster.PreviousRelease)
		} else {
			s.hosts = append(s.hosts, h)
		}
		h.Launch()
	}
	synctest.Wait()
	_, err = s.hosts[0].Virt.Define(ctx, cluster.OnBridge(doc))
	require.NoError(t, err)
	s.Watch(cluster.Guest{Name: "vm1", UUID: cluster.UUID(1), Needs: map[string]string{"vg_san/vm1": "ex"}})
	s.writeState(s.hosts[0])
	s.register(s.hosts[0])
	require.True(t, s.changeBoard(func(b *failoverstate.State) { b.Network = true }))
	for _, h := range s.hosts {
		h.Node().Registry.Rescan(ctx) // as it does every minute
	}
	s.Spy.Set(s.spy)
	return s
}

func (s *haSim) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.story = append(s.story, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (s *haSim) count(what string) { schedule{tally: s.counts}.count(what) }

func (s *haSim) require(ok bool, format string, args ...any) {
	s.t.Helper()
	if ok {
		return
	}
	for _, h := range s.hosts {
		if d := h.Daemon(); d != nil {
			if e, _ := d.Node.Registry.Lookup(cluster.UUID(1)); e.Guest != nil {
				s.say("%s knows %+v with tags %v", h.Name, e.Guest.Run, e.Volume.Tags)
			}
			s.say("%s reports: %s", h.Name, rig.ProblemsOf(h))
		}
	}
	s.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(s.story[max(0, len(s.story)-25):], "\n"))
}

// onDaemon runs a function in a goroutine, which ends if the daemon is killed meanwhile.
func onDaemon(h *cluster.Host, f func(*cluster.Daemon)) {
	if d := h.Daemon(); d != nil {
		var done sync.WaitGroup
		done.Go(func() { f(d) })
		done.Wait()
	}
}

func (s *haSim) register(h *cluster.Host) {
	d, w := h.Daemon(), activation.Owner{Key: "register", Guest: cluster.UUID(1)}
	err := d.Node.Registry.Register(ctx, w, cluster.UUID(1), "vm1", "vg_san")
	require.NoError(s.t, errors.Join(err, d.Engine.ReleaseHolds(ctx, w.Key)))
	require.NoError(s.t, d.Node.Registry.Change(ctx, cluster.UUID(1), func(g *registration.Guest) error {
		g.HA = &registration.Policy{MaxRestarts: 1000}
		return nil
	}))
	s.tick(time.Second)
}

func (s *haSim) writeState(h *cluster.Host) {
	s.written++
	require.NoError(s.t, os.MkdirAll(filepath.Dir(h.Dir+rig.VM1TPM), 0o700))
	require.NoError(s.t, os.WriteFile(h.Dir+rig.VM1TPM, []byte(strconv.Itoa(s.written)), 0o600))
}

// spy checks each start, and cuts the power of a restarting host if that is planned.
func (s *haSim) spy(host string, call fakevirt.HookCall) {
	h := s.Hosts[host]
	s.mu.Lock()
	cut := !s.manual && call.Op == s.cutAt
	state, _ := strconv.Atoi(cluster.HostFile(h, rig.VM1TPM))
	switch {
	case call.Op != "start":
	case !s.wanted && !s.manual:
		s.bad = host + " starts the guest, which was stopped on purpose"
	case state < s.stored && !s.migrating(h):
		s.bad = fmt.Sprintf("%s starts the guest with state %d, but %d was stored", host, state, s.stored)
	}
	if cut {
		s.cutAt = ""
	}
	s.mu.Unlock()
	if cut {
		s.count("power cut of the restarting host")
		s.powerCut(h)
	}
}

func (s *haSim) migrating(h *cluster.Host) bool {
	d := h.Daemon()
	return d != nil && d.Engine.Any(func(h model.Hold) bool { return h.Phase == model.PhaseIncoming })
}

func (s *haSim) powerCut(h *cluster.Host) {
	if !s.off[h] {
		s.say("power cut of %s", h.Name)
		s.noteLinks()
		s.off[h] = true
		delete(s.lost, h)
		h.PowerCut()
	}
}

// runner returns the host whose CPUs run the guest, or nil.
func (s *haSim) runner() *cluster.Host {
	for _, q := range s.Alive() {
		if q.RunsCPUs() {
			return q.Host
		}
	}
	return nil
}

// tick lets time pass, and then the registries and supervisors act in a random order.
func (s *haSim) tick(d time.Duration) {
	scans := !time.Now().Truncate(time.Minute).Equal(time.Now().Add(d).Truncate(time.Minute))
	s.runQueued()
	time.Sleep(d)
	for _, i := range s.rand.Perm(len(s.hosts)) {
		onDaemon(s.hosts[i], func(d *cluster.Daemon) {
			if len(d.Node.Registry.Entries()) == 0 {
				d.Node.Registry.Rescan(ctx)
			} else if scans { // the part of the periodic scan that restarts depend on
				_ = d.Node.Registry.Reread(ctx, "vg_san")
			}
			d.Node.Registry.Flush(ctx)
			s.passFailover(d)
			d.Node.Supervisor.Pass(ctx)
		})
		s.check()
	}
}

func (s *haSim) check() {
	s.t.Helper()
	synctest.Wait()
	s.require(s.bad == "", "%s", s.bad)
	writers := 0
	for _, q := range s.Alive() {
		if q.RunsCPUs() {
			writers++
		}
	}
	s.require(writers <= 1, "the guest has %d writers", writers)
	if writers > 0 {
		unsafe := s.Unsafe(func(cluster.QEMU, cluster.QEMU) bool { return false })
		s.require(unsafe == "", "%s", unsafe)
	}
}

// schedule is a few random events, followed by the repair of all faults.
func (s *haSim) schedule() {
	s.count("schedules")
	events := []struct {
		name string
		do   func(runner *cluster.Host)
		// running is set if the event needs a running guest. The administrator starts it otherwise.
		running bool
	}{
		{"power cut at rest", s.powerCut, true},
		{"power cut during a migration", s.migrateAndCut, true},
		{"power cut after a migration", s.arriveAndCut, true},
		{"power cut with two writers of the record", s.shareAndCut, true},
		{"power cut during a record write", s.tearAndCut, true},
		{"power cut with the lock of the VG", s.cutWithVGLock, true},
		{"failed LUN", s.failLUN, true},
		{"quick reboot", func(h *cluster.Host) { s.powerCut(h); s.repair(h) }, true},
		{"crash of QEMU", func(h *cluster.Host) { require.NoError(s.t, h.Virt.Crash(ctx, "vm1")) }, true},
		{"deliberate stop", s.stop, true},
		{"storage lost on one host", s.loseStorage, true},
		{"storage lost on all hosts", s.loseAllStorage, true},
		{"corrupt record", s.corrupt, true},
		{"link failure", s.cutLink, true},
		{"dead switch", s.killSwitch, true},
		{"flapping link", s.flap, true},
		{"request through the SAN", s.request, true},
		{"orderly reboot", s.reboot, true},
		{"half-dead hosts", s.halfDead, true},
		{"partition", s.partition, false},
		{"daemon restart", func(*cluster.Host) { s.restartDaemon(s.hosts[s.rand.IntN(len(s.hosts))]) }, false},
	}
	if s.rand.IntN(6) == 0 {
		s.cutAt = []string{"prepare", "start", "started"}[s.rand.IntN(3)]
	}
	for range 1 + s.rand.IntN(2) {
		e := events[s.rand.IntN(len(events))]
		if e.running && !s.wanted {
			s.start()
		}
		if h := s.runner(); h != nil || !e.running {
			s.say("%s", e.name)
			s.count(e.name)
			e.do(h)
			s.check()
		}
		for range s.rand.IntN(3) {
			s.tick(time.Duration(1+s.rand.IntN(90)) * time.Second)
		}
	}
	s.converge()
}

// converge repairs the cluster. The guest must then run if it is wanted, whether or not the networks are back.
func (s *haSim) converge() {
	s.cutAt = ""
	for _, h := range s.hosts {
		s.repair(h)
	}
	s.tick(time.Second)
	for ticks := 0; !s.quiet() || s.wanted && (!s.settled() || !s.wellPlaced()); ticks++ {
		s.require(ticks < 60, "in the end, the guest does not run, or is cut off")
		if ticks%10 == 9 {
			cluster.SkipNoReturn(s.hosts)
		}
		for _, h := range s.hosts {
			s.restore(h)
		}
		s.tick(time.Duration(25+s.rand.IntN(30)) * time.Second)
	}
	s.repairLinks()
	s.require(s.wanted || s.runner() == nil, "the stopped guest runs")
	s.Cut.Set(nil)
	h := s.runner()
	clear(s.lost)
	if h != nil {
		s.writeState(h)
		onDaemon(h, func(d *cluster.Daemon) {
			d.Node.Registry.Flush(ctx)
			require.NoError(s.t, d.Node.Registry.Change(ctx, cluster.UUID(1),
				func(g *registration.Guest) error { g.Run.Attempts = nil; return nil }))
		})
		s.stored = s.written
	}
}

// settled reports whether the guest runs and its host has taken over the run.
func (s *haSim) settled() bool {
	h := s.runner()
	if h == nil {
		return false
	}
	e, _ := h.Node().Registry.Lookup(cluster.UUID(1))
	return h.Mode(model.RecordLV(cluster.UUID(1))) == "ex" && e.Guest != nil && e.Guest.Run.Open && e.Guest.Run.Host.Boot == h.BootID() &&
		!h.Daemon().Engine.Any(func(h model.Hold) bool { return h.Phase != model.PhaseHeld })
}

func (s *haSim) repair(h *cluster.Host) {
	if s.off[h] {
		s.say("boot of %s", h.Name)
		delete(s.off, h)
		h.PowerOn()
		h.Launch()
		synctest.Wait()
	}
}

func (s *haSim) byHand(do func() error) error {
	s.manual = true
	defer func() { s.manual = false }()
	return do()
}

func (s *haSim) start() {
	h := s.hosts[s.rand.IntN(len(s.hosts))]
	if !s.off[h] {
		err := s.byHand(func() error { return h.Virt.Start(ctx, "vm1") })
		s.say("virsh start on %s: %v", h.Name, err)
		s.wanted = err == nil
	}
}

// stop shuts the guest down, and sometimes cuts the power right afterwards. The final state is stored only with the
// record's exclusive lock.
func (s *haSim) stop(h *cluster.Host) {
	settled := s.settled()
	s.writeState(h)
	if !s.quiet() {
		h.Node().Registry.CancelLeaving(cluster.UUID(1), "") // as guest.stop does
	}
	end := h.Virt.Shutdown
	if s.rand.IntN(2) == 0 {
		// Until the daemon has noticed the switchover, this would look like a failed migration.
		onDaemon(h, func(d *cluster.Daemon) { d.Engine.Hooks.Tracker.Sync(ctx, cluster.UUID(1)) })
		end = h.Virt.Destroy
	}
	require.NoError(s.t, end(ctx, "vm1"))
	if s.wanted = false; settled {
		s.stored = s.written
	}
	if s.rand.IntN(2) == 0 {
		s.powerCut(h)
	}
}

func (s *haSim) other(h *cluster.Host) *cluster.Host {
	for {
		if other := s.hosts[s.rand.IntN(len(s.hosts))]; other != h {
			return other
		}
	}
}

// migrate moves the guest, and cuts the power of victim, if any, at a random step.
func (s *haSim) migrate(from, to, victim *cluster.Host) {
	steps := []fakevirt.Step{
		fakevirt.StepBegun, fakevirt.StepMigrateHook, fakevirt.StepPrepareHook, fakevirt.StepStartedHook, fakevirt.StepPerforming,
		fakevirt.StepPerformed, fakevirt.StepSwitched, fakevirt.StepDone,
	}
	at := steps[s.rand.IntN(len(steps))]
	if s.off[to] {
		return
	}
	err := s.byHand(func() error {
		return fakevirt.Migrate(ctx, from.Virt, to.Virt, "vm1", fakevirt.MigrateOptions{Step: func(step fakevirt.Step) error {
			if step == fakevirt.StepPerformed { // QEMU transfers the state
				require.NoError(s.t, os.MkdirAll(filepath.Dir(to.Dir+rig.VM1TPM), 0o700))
				require.NoError(s.t, os.WriteFile(to.Dir+rig.VM1TPM, []byte(cluster.HostFile(from, rig.VM1TPM)), 0o600))
			}
			if step == at && victim != nil {
				s.powerCut(victim)
			}
			return nil
		}})
	})
	s.say("migration from %s to %s, cut at %q: %v", from.Name, to.Name, at, err)
	if err != nil && !s.off[to] {
		require.NoError(s.t, to.Virt.ConnectionLost(ctx, "vm1"))
	}
}

func (s *haSim) migrateAndCut(h *cluster.Host) {
	to := s.other(h)
	s.migrate(h, to, []*cluster.Host{h, to}[s.rand.IntN(2)])
}

// arriveAndCut cuts a host right after the migration that empties one, before the registries have acted.
func (s *haSim) arriveAndCut(h *cluster.Host) {
	to := s.other(h)
	s.migrate(h, to, nil)
	time.Sleep(time.Duration(s.rand.IntN(2)) * time.Second)
	s.powerCut([]*cluster.Host{h, to}[s.rand.IntN(2)])
}

// shareAndCut cuts the power while a command holds the guest's volumes and has written its own section of the record.
func (s *haSim) shareAndCut(h *cluster.Host) {
	e, w := h.Daemon().Engine, activation.Owner{Key: "merge", Guest: cluster.UUID(1)}
	if s.settled() {
		wr, err := record.Store{Engine: e, Root: h.Dir}.Open(context.Background(), w, cluster.UUID(1), "vm1", "")
		require.NoError(s.t, err)
		s.writeState(h)
		onDaemon(h, func(d *cluster.Daemon) { d.Node.Registry.Flush(ctx) })
		s.stored, wr.Sections["merge"] = s.written, []byte(strconv.Itoa(s.written))
		require.NoError(s.t, wr.Save(ctx))
	}
	s.powerCut(h)
}

// overwrite damages bytes of the record.
func (s *haSim) overwrite(offsets ...int64) {
	v, err := s.SAN.Volume("vg_san", model.RecordLV(cluster.UUID(1)))
	require.NoError(s.t, err)
	f, err := os.OpenFile(v.Data, os.O_RDWR, 0)
	require.NoError(s.t, err)
	for _, offset := range offsets {
		b := make([]byte, 1)
		_, readErr := f.ReadAt(b, offset)
		_, err := f.WriteAt([]byte{^b[0]}, offset)
		require.NoError(s.t, errors.Join(readErr, err))
	}
	require.NoError(s.t, f.Close())
}

// tearAndCut leaves one header torn, as an interrupted write does.
func (s *haSim) tearAndCut(h *cluster.Host) {
	if s.settled() {
		s.writeState(h)
		onDaemon(h, func(d *cluster.Daemon) { d.Node.Registry.Flush(ctx) })
		s.stored = s.written
		s.overwrite(60 + 4096*s.rand.Int64N(2))
	}
	s.powerCut(h)
}

// corrupt damages both headers, crashes the guest, and has the administrator register it again.
func (s *haSim) corrupt(h *cluster.Host) {
	if !s.settled() || len(s.off)+len(s.lost) > 0 || s.Cut.Get() != nil {
		return
	}
	s.overwrite(61, 4096+61)
	require.NoError(s.t, h.Virt.Crash(ctx, "vm1"))
	s.tick(30 * time.Second)
	s.require(s.runner() == nil, "the guest starts with a corrupt record")
	d, w := h.Daemon(), activation.Owner{Key: "unregister", Guest: cluster.UUID(1)}
	err := d.Node.Registry.Unregister(ctx, w, cluster.UUID(1), rig.VM1Record)
	require.NoError(s.t, errors.Join(err, d.Engine.ReleaseHolds(ctx, w.Key)))
	s.wanted = false
	s.register(h)
}

// loseStorage is what lease-lost does: the guest is killed and the lockspace dropped. The storage is back at once.
func (s *haSim) loseStorage(h *cluster.Host) {
	if s.off[h] {
		return
	}
	if now, err := h.Daemon().Engine.Observe(ctx); err != nil || !now.Started("vg_san") {
		return
	}
	s.lost[h] = true
	runs := s.runner() == h
	if runs {
		require.NoError(s.t, h.Virt.KillQEMU(ctx, "vm1"))
	}
	require.NoError(s.t, h.LVM.DropLockspace("vg_san"))
	if runs {
		require.NoError(s.t, h.Virt.Notice(ctx, "vm1"))
	}
}

func (s *haSim) loseAllStorage(*cluster.Host) {
	for _, h := range s.hosts {
		s.loseStorage(h)
	}
}

// partition cuts the management network. A guest that runs must be left alone.
func (s *haSim) partition(h *cluster.Host) {
	settled := s.settled() && s.quiet() && len(s.downSince) == 0
	s.Cut.Set(func(_, _, _ string) bool { return true })
	s.tick(90 * time.Second)
	s.require(!settled || s.runner() == h, "a partition has moved the guest")
}

func (s *haSim) restartDaemon(h *cluster.Host) {
	if !s.off[h] {
		h.StopDaemon()
		h.Launch()
		synctest.Wait()
	}
}
