package random

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
)

// settleAll repairs all faults, resumes all goroutines and performs the clean-up that needs an administrator. The
// cluster must then reach its steady state unaided.
func (s *sim) settleAll() {
	s.say("from here on nothing breaks")
	s.mu.Lock()
	s.cut = map[string]bool{}
	s.repaired = true
	s.mu.Unlock()
	if s.o.claims {
		s.Members("vg_old")
	}
	_ = s.SAN.ClearFaults(s.faults...)
	s.mendLUNs()
	for _, name := range s.hosts {
		s.Hosts[name].QEMUs.FailNext.Store(false)
		if s.lockd[name] {
			s.startLockd(s.Hosts[name])
		}
	}
	idle := func() bool { return s.busy() == 0 }
	s.up()
	s.run(5*time.Minute, idle)
	s.up() // hosts that still had operations in progress
	s.run(5*time.Minute, idle)
	if s.busy() > 0 {
		s.fail("does not end: %s", s.unfinished())
	}
	for range 3 {
		s.run(2*time.Minute, func() bool { return false })
		// The daemons can reach each other again, so nothing excuses a guest that still runs twice.
		if bad := s.Unsafe(func(a, b cluster.QEMU) bool { return !s.o.isolate && s.allowed(a, b) }); bad != "" {
			s.fail("a stale source is not fenced: %s", bad)
		}
		if !s.cleanUp() {
			break
		}
		s.run(5*time.Minute, idle)
	}
	s.settle()
	s.wantResumed()
	s.useAgain()
}

// wantResumed requires that the gate holds back no guest of a settled cluster.
func (s *sim) wantResumed() {
	for _, q := range s.Alive() {
		if s.bad != "" {
			return
		}
		state, err := q.Host.Node().Engine.Gate.Read(q.UUID)
		if d := state.Departure; err != nil || (d != nil && (!d.Open || d.Resume)) {
			s.fail("the gate of %s still holds %s: %+v, %v", q.Host.Name, q.Watched.Name, d, err)
		}
	}
}

func (s *sim) settle() {
	ctx := cluster.WithTask(context.Background(), &cluster.Task{Name: "test", Free: true})
	s.run(10*time.Minute, func() bool { return len(s.Unsettled(ctx)) == 0 })
	if s.bad != "" {
		return // tasks may still be parked, and a status query would queue behind them
	}
	if bad := s.Unsettled(ctx); len(bad) > 0 {
		s.fail("does not settle: %s", strings.Join(bad, "; "))
	}
	if s.o.claims && s.bad == "" {
		s.contend()
	}
}

// contend starts the stopped guest of the VG without lvmlockd on all hosts at once. Exactly one start must succeed.
func (s *sim) contend() {
	old := s.all[3]
	s.o.net = false // no request is lost
	for _, q := range s.Alive() {
		if q.Watched.Name == old.Name {
			s.destroy(q.Host, old.Name)
		}
	}
	idle := func() bool { return s.busy() == 0 }
	s.run(2*time.Minute, idle)
	for range 3 {
		var all []*op
		for _, name := range s.hosts {
			all = append(all, s.start(s.Hosts[name], old.Name))
		}
		for range 60 {
			if s.bad != "" || s.busy() == 0 {
				break
			}
			s.come()
			if len(s.parked)+len(s.mail) > 0 {
				s.letOne()
				s.goOn()
			}
		}
		s.run(2*time.Minute, idle)
		var won []string
		for _, o := range all {
			if o.done && o.err == nil {
				won = append(won, o.name)
			}
		}
		if len(won) != 1 {
			s.fail("%d win of those that start at once: %v", len(won), won)
			return
		}
		for _, q := range s.Alive() {
			if q.Watched.Name == old.Name {
				s.destroy(q.Host, old.Name)
			}
		}
		s.run(2*time.Minute, idle)
	}
}

// useAgain checks liveness: once the faults are repaired, a guest can be stopped, started and migrated. Refusing
// everything would satisfy the safety invariants.
func (s *sim) useAgain() {
	must := func(o *op) {
		s.run(5*time.Minute, func() bool { return o.done })
		if !o.done || o.err != nil {
			s.fail("nothing is wrong any more, but %s (ended %v): %v", o.name, o.done, o.err)
		}
	}
	for _, q := range s.Alive() {
		must(s.destroy(q.Host, q.Watched.Name))
	}
	for _, key := range cluster.SortedKeys(s.hand) {
		must(s.giveUp(key)) // including what a guest used until now
	}
	src, dst := s.Hosts[s.hosts[0]], s.Hosts[s.hosts[len(s.hosts)-1]]
	must(s.begin("keep the disks", []*cluster.Host{src}, src.KeepDisks))
	must(s.start(src, "vm1"))
	must(s.begin("last migration: virsh migrate vm1", []*cluster.Host{src, dst}, func(ctx context.Context) error {
		return fakevirt.Migrate(ctx, src.Virt, dst.Virt, "vm1", fakevirt.MigrateOptions{Persistent: true, Step: func(fakevirt.Step) error {
			for _, h := range []*cluster.Host{src, dst} {
				if d := h.Daemon(); d != nil {
					d.Engine.Kick()
				}
			}
			time.Sleep(300 * time.Millisecond) // the daemons reconcile
			return nil
		}})
	}))
	s.settle()
}

func (s *sim) unfinished() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, o := range s.ops {
		if !o.done {
			names = append(names, o.name)
		}
	}
	return strings.Join(names, ", ")
}

// up starts the hosts and daemons that are down.
func (s *sim) up() {
	for _, name := range s.hosts {
		h := s.Hosts[name]
		switch {
		case s.down(h) && s.quiet(h):
			s.boot(h)
		case !s.down(h) && h.Daemon() == nil:
			h.Launch()
			s.come()
		}
	}
}

// wantReported requires that a host's status reports a guest that has two QEMUs outside a migration.
func (s *sim) wantReported(guest string, qs []cluster.QEMU) {
	for _, q := range qs {
		if q.Async != "" {
			return
		}
	}
	ctx := cluster.WithTask(context.Background(), &cluster.Task{Name: "test", Free: true})
	for _, q := range qs {
		status := q.Host.Engine().Status(ctx)
		for _, p := range status.Problems {
			if strings.Contains(p, guest) {
				return
			}
		}
		for _, p := range status.Pending {
			if strings.Contains(p.Guest, guest) {
				return
			}
		}
	}
	s.fail("%s has %d QEMUs, and nothing is reported", guest, len(qs))
}

// writes reports whether the guest needs an exclusive volume.
func writes(g cluster.Guest) bool {
	for _, mode := range g.Needs {
		if mode == "ex" {
			return true
		}
	}
	return false
}

// mayBeOutOfDate reports whether the host's status shows the QEMU as a stale source, paused or crashed.
func (s *sim) mayBeOutOfDate(q cluster.QEMU) bool {
	d := q.Host.Daemon()
	if d == nil || q.State == "running" {
		return false
	}
	ctx := cluster.WithTask(context.Background(), &cluster.Task{Name: "test", Free: true})
	return slices.ContainsFunc(d.Engine.Status(ctx).Problems, func(p string) bool {
		return strings.Contains(p, "virsh destroy "+q.Watched.Name+"'")
	})
}

// cleanUp performs an administrator's final steps, and reports whether any were needed. It destroys one of two QEMUs of
// a guest, preferably the paused one, destroys stale sources, and deactivates manually activated volumes.
func (s *sim) cleanUp() (any bool) {
	byGuest := map[string][]cluster.QEMU{}
	for _, q := range s.Alive() {
		byGuest[q.Watched.Name] = append(byGuest[q.Watched.Name], q)
	}
	for _, name := range cluster.SortedKeys(byGuest) {
		qs := byGuest[name]
		if len(qs) < 2 {
			if s.mayBeOutOfDate(qs[0]) {
				any = true
				s.destroy(qs[0].Host, name)
			}
			continue
		}
		any = true
		if writes(qs[0].Watched) { // a guest without exclusive volumes may run on two hosts
			s.wantReported(name, qs)
		}
		stay := 0
		for i, q := range qs {
			if q.State == "running" {
				stay = i
			}
		}
		for i, q := range qs {
			if i != stay || q.Async != "" { // post-copy has failed, and the memory is split between the hosts
				s.destroy(q.Host, name)
			}
		}
	}
	// Include inactive volumes, for which an administrator's hold would wait forever.
	for _, key := range cluster.SortedKeys(s.hand) {
		if s.hand[key] {
			s.hand[key], any = false, true
			s.giveUp(key)
		}
	}
	return any
}

// GiveUp deactivates a manually activated volume, unless a guest uses it.
func (s *sim) giveUp(key string) *op {
	name, volume, _ := strings.Cut(key, " ")
	h := s.Hosts[name]
	return s.begin("clean up "+volume+" on "+name, []*cluster.Host{h}, func(ctx context.Context) error { return h.GiveUp(ctx, volume) })
}
