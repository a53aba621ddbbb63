package random

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// define creates the volumes and guests of every schedule, and starts the first guest:
//
//	vm1     writes d1 and, in another VG, d2, and plug while that is attached
//	vm2     writes top, which is backed by base, and shares quorum
//	reader  reads d1
//	old     writes d3, and shares c3, in a VG without lvmlockd (swarm.claims)
func (s *sim) define() {
	for vg, names := range map[string][]string{"vg_san": {"d1", "top", "base", "quorum", "plug"}, "vg_two": {"d2"}} {
		for _, name := range names {
			_, err := s.SAN.AddLV(vg, san.LVSpec{Name: name})
			require.NoError(s.t, err)
		}
	}
	require.NoError(s.t, s.SAN.PlaceOnSecondLUN("vg_san", "d1"))
	require.NoError(s.t, cluster.WriteQcow2(s.SAN, "top", "/dev/vg_san/base", "qcow2"))
	require.NoError(s.t, cluster.WriteQcow2(s.SAN, "base", "", ""))
	s.all = []cluster.Guest{
		{
			Name: "vm1", UUID: cluster.UUID(1),
			XML:   cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "d1"}, cluster.Disk{Path: "/dev/vg_two/d2"}),
			Needs: map[string]string{"vg_san/d1": "ex", "vg_two/d2": "ex"}, Plugged: map[string]string{"vg_san/plug": "ex"}, Disks: 2,
		},
		{
			Name: "vm2", UUID: cluster.UUID(2), XML: cluster.XML("vm2", cluster.UUID(2), cluster.Disk{Path: "top", Format: "qcow2"},
				cluster.Disk{Path: "quorum", Extra: "<shareable/>"}),
			Needs: map[string]string{"vg_san/top": "ex", "vg_san/base": "sh", "vg_san/quorum": "sh"},
		},
		{
			Name: "reader", UUID: cluster.UUID(3), XML: cluster.XML("reader", cluster.UUID(3), cluster.Disk{Path: "d1", Extra: "<readonly/>"}),
			Needs: map[string]string{"vg_san/d1": "sh"},
		},
	}
	if s.o.claims {
		s.Members("vg_old")
		for _, name := range []string{"d3", "c3"} {
			_, err := s.SAN.AddLV("vg_old", san.LVSpec{Name: name})
			require.NoError(s.t, err)
		}
		s.all = append(s.all, cluster.Guest{
			Name: "old", UUID: cluster.UUID(4), XML: cluster.XML("old", cluster.UUID(4), cluster.Disk{Path: "/dev/vg_old/d3"},
				cluster.Disk{Path: "/dev/vg_old/c3", Extra: "<shareable/>"}),
			Needs: map[string]string{"vg_old/d3": "ex", "vg_old/c3": "sh"},
		})
	}
	s.Watch(s.all...)
	for _, host := range s.hosts {
		for _, g := range s.all {
			_, err := s.Hosts[host].Virt.Define(context.Background(), g.XML)
			require.NoError(s.t, err)
		}
		s.Hosts[host].Launch()
		s.come()
	}
	s.run(5*time.Second, func() bool { return false })
	o := s.start(s.Hosts[s.hosts[0]], "vm1")
	s.run(time.Minute, func() bool { return o.done })
	require.NoError(s.t, o.err)
}

// toTheEnd is an unlimited budget.
const toTheEnd = 1 << 30

// run resumes all goroutines in a fixed order until done returns true, no request is in transit and no timer is about
// to fire, or until patience has elapsed.
func (s *sim) run(patience time.Duration, done func() bool) {
	for end := time.Now().Add(patience); s.bad == ""; {
		s.come()
		switch {
		case len(s.parked) > 0:
			s.parked[0].task.Budget = toTheEnd
			s.goOn()
			continue
		case len(s.mail) > 0:
			s.mail[0].task.Budget = toTheEnd
			s.goOn()
			continue
		case done() || !time.Now().Before(end):
			return
		}
		step := time.Second
		if t := s.nextTimer(); t != nil {
			step = min(max(time.Until(t.at), 0), 10*time.Second)
		}
		s.advance(min(step, time.Until(end)))
	}
}

// choice is a possible next event.
type choice struct {
	weight int
	do     func()
}

// choose draws one choice. Shrinking prefers the first.
func (s *sim) choose(all ...choice) {
	sum := 0
	for _, c := range all {
		sum += c.weight
	}
	n := s.draw(sum, "what")
	for _, c := range all {
		if n < c.weight {
			c.do()
			return
		}
		n -= c.weight
	}
}

func (s *sim) draw(n int, what string) int {
	if n <= 1 {
		return 0
	}
	return s.dice(n, what)
}

// dice draws from 0 to n-1.
type dice func(n int, what string) int

// drawn is the dice that rapid controls.
func drawn(rt *rapid.T) dice {
	return func(n int, what string) int { return evenly(n).Draw(rt, what) }
}

// evenly draws uniformly from 0 to n-1. The ranges of rapid prefer small values.
func evenly(n int) *rapid.Generator[int] {
	return rapid.Custom(func(t *rapid.T) int {
		x := 0
		for range bits.Len(uint(n)) + 3 {
			x *= 2
			if rapid.Bool().Draw(t, "bit") {
				x++
			}
		}
		return x % n
	})
}

// when returns the weight if the condition holds, and otherwise 0.
func when(ok bool, weight int) int {
	if !ok {
		return 0
	}
	return weight
}

// step performs one event.
func (s *sim) step() {
	s.come()
	s.choose(
		choice{when(len(s.parked)+len(s.mail) > 0, 70), s.letOne},
		choice{12, s.pass},
		choice{when(s.busy() < 3, 14), s.operate},
		choice{8, s.breakSomething},
	)
	s.goOn()
}

// letOne resumes one blocked goroutine for a number of points.
func (s *sim) letOne() {
	budget := []int{300, 60, 20, 8, 3, 1, 0}[s.draw(7, "how far")]
	n := s.draw(len(s.parked)+len(s.mail), "who")
	if n >= len(s.parked) {
		s.carry(s.mail[n-len(s.parked)], budget)
		return
	}
	w := s.parked[n]
	if w.step != nil {
		w.fault = s.stepFault(w.step)
	}
	s.say("%s goes on from %s, %d points, fault %v", w.task.Name, w.what, budget, w.fault)
	w.task.Budget = budget
	s.release(w)
}

// carry delivers, delays or drops a request.
func (s *sim) carry(l *letter, budget int) {
	how := 0
	if s.o.net {
		how = s.draw(10, "mail")
	}
	l.task.Budget = budget
	if how != 6 {
		s.take(l)
	}
	switch how {
	case 6:
		s.say("twice: %s", l.name)
		s.deliver(l, true)
	case 7:
		s.say("answer lost: %s", l.name)
		s.deliver(l, true)
		l.answer(nil, cluster.BrokenOff(l.to))
	case 8:
		s.say("not sent: %s", l.name)
		l.answer(nil, cluster.Unreachable(l.to))
	case 9:
		s.say("lost: %s", l.name)
		l.task.Budget = 0
	default:
		s.say("arrives: %s, %d points", l.name, budget)
		s.deliver(l, false)
	}
}

// pass advances the time by a drawn amount.
func (s *sim) pass() {
	pauses := []time.Duration{
		20 * time.Millisecond, 300 * time.Millisecond, time.Second, 5 * time.Second, 16 * time.Second, 31 * time.Second, 65 * time.Second,
	}
	if s.busy() > 0 && s.draw(12, "patience") != 11 {
		pauses = pauses[:4] // hooks time out after a minute, and most migrations should complete
	}
	d := pauses[s.draw(len(pauses), "how long")]
	s.say("%s pass", d)
	s.advance(min(d, restartPause))
	if d > restartPause {
		if s.draw(4, "stays down") != 3 {
			s.relaunch()
		}
		s.advance(d - restartPause)
	}
}

// restartPause is RestartSec of the unit, after which a killed daemon usually returns.
const restartPause = time.Second

func (s *sim) relaunch() {
	for _, name := range s.hosts {
		if h := s.Hosts[name]; h.Daemon() == nil && !s.down(h) {
			s.say("virtlvmd starts on %s", name)
			h.Launch()
			s.come()
		}
	}
}

func (s *sim) busy() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.ops {
		if !o.done {
			n++
		}
	}
	return n
}

func (s *sim) host() *cluster.Host { return s.Hosts[s.hosts[s.draw(len(s.hosts), "host")]] }

func (s *sim) guest() cluster.Guest {
	if s.o.claims && s.draw(5, "claims") < 3 {
		return s.all[3]
	}
	// Prefer vm1.
	return s.all[[]int{0, 0, 0, 1, 2}[s.draw(5, "guest")]]
}

// place draws a host, usually one on which the guest runs.
func (s *sim) place(g cluster.Guest) *cluster.Host {
	var here []*cluster.Host
	for _, q := range s.Alive() {
		if q.Watched.Name == g.Name {
			here = append(here, q.Host)
		}
	}
	if len(here) > 0 && s.draw(16, "where") < 15 {
		return here[s.draw(len(here), "where")]
	}
	return s.host()
}

// other draws another host, or rarely the same one.
func (s *sim) other(h *cluster.Host) *cluster.Host {
	if s.draw(16, "same host") == 15 {
		return h
	}
	i := slices.Index(s.hosts, h.Name) + 1 + s.draw(len(s.hosts)-1, "other host")
	return s.Hosts[s.hosts[i%len(s.hosts)]]
}

// begin starts an operation in its own goroutine, and runs it to its first point.
func (s *sim) begin(name string, hosts []*cluster.Host, do func(context.Context) error) *op {
	kind := strings.Join(strings.Fields(name)[:2], " ")
	s.mu.Lock()
	o := &op{name: fmt.Sprintf("%d %s", len(s.ops)+1, name)}
	for _, h := range hosts {
		o.hosts = append(o.hosts, h.Name)
	}
	s.ops = append(s.ops, o)
	s.mu.Unlock()
	s.say("%s", o.name)
	ctx := s.Named(context.Background(), o.name)
	go func() {
		err := do(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.note(o.name, fmt.Sprintf("ends: %v", err))
		s.count(kind, err)
		o.err, o.done = err, true
	}()
	s.come()
	return o
}

func (s *sim) start(h *cluster.Host, guest string) *op {
	return s.begin("virsh start "+guest+" on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error { return h.Virt.Start(ctx, guest) })
}

// startAll starts every guest on one host at the same time. Those that run elsewhere are refused within the batch.
func (s *sim) startAll(h *cluster.Host) {
	var tasks []*cluster.Task
	for _, g := range s.all {
		s.start(h, g.Name)
		s.come()
		for _, w := range s.parked {
			if strings.Contains(w.task.Name, "virsh start "+g.Name+" on "+h.Name) {
				tasks = append(tasks, w.task)
			}
		}
	}
	// In lockstep, so that they meet in the queue.
	for range s.draw(24, "lockstep") {
		for _, t := range tasks {
			if i := slices.IndexFunc(s.parked, func(w *waiter) bool { return strings.HasPrefix(w.task.Name, t.Name) }); i >= 0 {
				s.parked[i].task.Budget = 0
				s.release(s.parked[i])
				s.come()
			}
		}
	}
}

func (s *sim) destroy(h *cluster.Host, guest string) *op {
	return s.begin("virsh destroy "+guest+" on "+h.Name, []*cluster.Host{h},
		func(ctx context.Context) error { return h.Virt.Destroy(ctx, guest) })
}

// moves reports whether the guest is being migrated.
func (s *sim) moves(g cluster.Guest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.ops, func(o *op) bool { return !o.done && strings.Contains(o.name, " migrate "+g.Name+" ") })
}

// isRunning reports whether the guest has a QEMU somewhere.
func (s *sim) isRunning(g cluster.Guest) bool {
	return slices.ContainsFunc(s.Alive(), func(q cluster.QEMU) bool { return q.Watched.Name == g.Name })
}

// operate draws an action of an administrator.
func (s *sim) operate() {
	g := s.guest()
	running := s.isRunning(g)
	virsh := func(what string, h *cluster.Host, do func(context.Context, string) error) {
		s.begin("virsh "+what+" "+g.Name+" on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error { return do(ctx, g.Name) })
	}
	s.choose(
		choice{when(running && !s.moves(g), 60) + 1, func() {
			src := s.place(g)
			s.migrate(g, src, s.other(src))
		}},
		choice{when(!running, 40) + 4, func() { s.start(s.host(), g.Name) }},
		choice{6, func() { s.startAll(s.host()) }},
		choice{when(running, 4), func() { s.destroy(s.place(g), g.Name) }},
		choice{when(running, 2), func() { h := s.place(g); virsh("shutdown", h, h.Virt.Shutdown) }},
		choice{when(running, 2), func() { h := s.place(g); virsh("save", h, h.Virt.Save) }},
		choice{when(!running, 6), func() { h := s.host(); virsh("restore", h, h.Virt.Restore) }},
		choice{when(running, 3), func() { h := s.place(g); virsh("suspend", h, h.Virt.Suspend) }},
		choice{when(running, 4), func() {
			h := s.place(g)
			virsh("resume", h, func(ctx context.Context, name string) error { return s.resume(ctx, h, name) })
		}},
		choice{when(running, 1), func() { h := s.place(g); virsh("crash", h, h.Virt.Crash) }},
		choice{when(running, 1), func() { h := s.place(g); virsh("panic", h, h.Virt.Panic) }},
		choice{when(running && g.Plugged != nil && s.o.plug, 10), func() { s.plug(g, s.place(g)) }},
		choice{4, func() {
			h := s.host()
			s.begin("libvirtd restarts on "+h.Name, []*cluster.Host{h}, h.RestartLibvirtd)
		}},
		choice{when(running && !s.moves(g), 8), func() { s.askToLend(g, s.place(g)) }},
		choice{when(s.o.hand, 8), s.byHand},
		choice{when(s.o.hand, 4), s.activate},
	)
}

// plug runs `virtlvm activate`, `virsh attach-disk` and `virtlvm deactivate`, which leaves the volume to the guest. If
// the disk is attached, it runs `virsh detach-disk`.
func (s *sim) plug(g cluster.Guest, h *cluster.Host) {
	const volume, target = "vg_san/plug", "vdz"
	for _, q := range s.Alive() {
		if q.Host == h && q.Watched.Name == g.Name && q.Disks > g.Disks {
			s.begin("virsh detach-disk "+g.Name+" on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error {
				return h.Virt.Detach(ctx, g.Name, target, false)
			})
			return
		}
	}
	s.hand[h.Name+" "+volume] = true
	s.begin("virsh attach-disk "+g.Name+" on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error {
		req := api.VolumeRequest{Volume: volume, Mode: "ex"}
		if err := h.Operate(ctx, req, true); err != nil {
			return err
		}
		err := h.Virt.Attach(ctx, g.Name, fakevirt.Device{Path: "/dev/" + volume, Target: target, Format: "raw"}, false)
		_ = h.Operate(ctx, req, false) // it reports that the guest has the volume open
		return err
	})
}

// askToLend requests the volumes of a guest that is not migrating, which must be refused.
func (s *sim) askToLend(g cluster.Guest, holder *cluster.Host) {
	from := s.other(holder)
	quiet := func() bool {
		return !s.moves(g) && !slices.ContainsFunc(s.Alive(), func(q cluster.QEMU) bool { return q.Watched.Name == g.Name && q.Async != "" })
	}
	if from == holder || !quiet() {
		return
	}
	began := s.migrations
	s.begin("asks for "+g.Name+" of "+holder.Name+" on "+from.Name, []*cluster.Host{from, holder}, func(ctx context.Context) error {
		body, err := json.Marshal(api.LendRequest{UUID: g.UUID, Guest: g.Name})
		if err != nil {
			return err
		}
		data, err := s.Call(ctx, from.Name, holder.Name, api.CallLend.Path, body)
		if err != nil {
			return err
		}
		var answer api.LendAnswer
		if err := json.Unmarshal(data, &answer); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if answer.Migrating && s.migrations == began {
			s.fail("%s lends %s to %s, which nobody migrates", holder.Name, g.Name, from.Name)
		}
		return nil
	})
}

// resume runs `virsh resume`, for which libvirt calls no hook, also on a stale source.
func (s *sim) resume(ctx context.Context, h *cluster.Host, guest string) error {
	var here, others []cluster.QEMU
	for _, q := range s.Alive() {
		switch {
		case q.Watched.Name != guest:
		case q.Host == h:
			here = append(here, q)
		default:
			others = append(others, q)
		}
	}
	if len(others) > 0 {
		s.mu.Lock()
		for _, q := range here {
			s.twice[q.PID] = true
		}
		s.mu.Unlock()
	}
	return h.Virt.Resume(ctx, guest)
}

// byHand runs an lvchange that bypasses virtlvm.
func (s *sim) byHand() {
	h := s.host()
	volumes := []string{"vg_san/d1", "vg_two/d2", "vg_san/top", "vg_san/base"}
	volume := volumes[s.draw(len(volumes), "volume")]
	mode := []string{"-asy", "-aey", "-an"}[s.draw(3, "mode")]
	if mode != "-an" {
		s.hand[h.Name+" "+volume] = true
	}
	s.begin("lvchange "+mode+" "+volume+" on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error {
		_, err := h.RunContext(ctx, "lvchange", mode, volume)
		return err
	})
}

// activate runs `virtlvm activate` or `virtlvm deactivate`.
func (s *sim) activate() {
	h := s.host()
	req := api.VolumeRequest{Volume: "vg_san/d1", Mode: []string{"ex", "sh"}[s.draw(2, "mode")]}
	if s.o.claims && s.draw(2, "claims") == 1 {
		req.Volume = "vg_old/d3"
	}
	on := s.draw(2, "on") == 0
	s.hand[h.Name+" "+req.Volume] = true
	s.begin(fmt.Sprintf("virtlvm activate %v %s %s on %s", on, req.Volume, req.Mode, h.Name), []*cluster.Host{h},
		func(ctx context.Context) error {
			return h.Operate(ctx, req, on)
		})
}

// migrating is a migration that waits after a step.
type migrating struct {
	src, dst *cluster.Host
	guest    cluster.Guest
	step     fakevirt.Step
	o        fakevirt.MigrateOptions
}

// migrate runs `virsh migrate` with drawn options.
func (s *sim) migrate(g cluster.Guest, src, dst *cluster.Host) {
	o := fakevirt.MigrateOptions{Persistent: true}
	refused, anyway := false, false
	switch s.draw(27, "options") {
	case 17:
		o.P2P = true
	case 18:
		o.P2P, o.Tunnelled = true, true
	case 19, 20:
		o.Suspend = true
	case 21:
		o.CopyStorageAll = true
	case 22:
		o.Offline = true
	case 23:
		o.PostCopy = s.o.postCopy
	case 24:
		refused = true // by the destination's libvirt, after the hook has succeeded
	case 25, 26:
		refused, anyway = true, true
	}
	lost := s.drawLostConnection()
	name := fmt.Sprintf("virsh migrate %s from %s to %s", g.Name, src.Name, dst.Name)
	for _, option := range []struct {
		word string
		set  bool
	}{
		{"--p2p", o.P2P},
		{"--tunnelled", o.Tunnelled},
		{"--suspend", o.Suspend},
		{"--copy-storage-all", o.CopyStorageAll},
		{"--offline", o.Offline},
		{"--postcopy", o.PostCopy},
	} {
		if option.set {
			name += " " + option.word
		}
	}
	s.mu.Lock()
	s.migrations++
	s.mu.Unlock()
	s.begin(name, []*cluster.Host{src, dst}, func(ctx context.Context) error {
		o.Step = func(step fakevirt.Step) error {
			if refused && step == fakevirt.StepMigrateHook {
				return errors.New("libvirt refuses")
			}
			w := &waiter{task: cluster.TaskOf(ctx), what: "step " + string(step), step: &migrating{src, dst, g, step, o}}
			s.wait(w)
			if w.fault != nil {
				return w.fault
			}
			return s.loseConnection(lost, w.step)
		}
		err := fakevirt.Migrate(ctx, src.Virt, dst.Virt, g.Name, o)
		if errors.Is(err, fakevirt.ErrHostGone) {
			// The destination's libvirtd detects it by a keepalive timeout.
			s.pause(ctx, "connection lost")
			err = errors.Join(err, dst.Virt.ConnectionLost(ctx, g.Name))
		}
		if anyway {
			err = errors.Join(err, s.startGranted(ctx, dst, g))
		}
		return err
	})
}

// startGranted starts a guest from the XML of a refused migration, which contains an expired grant.
func (s *sim) startGranted(ctx context.Context, h *cluster.Host, g cluster.Guest) error {
	s.mu.Lock()
	xml := s.granted[h.Name+" "+g.Name]
	s.mu.Unlock()
	if xml == nil {
		return nil
	}
	if _, err := h.Virt.Define(ctx, xml); err != nil {
		return err
	}
	err := h.Virt.Start(ctx, g.Name)
	s.count("start with an old grant", err)
	return err
}

// stepFault draws the fault at a step of a migration, usually none.
func (s *sim) stepFault(m *migrating) error {
	switch s.draw(250, "step") {
	case 245:
		return fakevirt.ErrAborted
	case 246:
		return fakevirt.ErrClientGone
	case 247, 248:
		return errors.New("libvirt refuses")
	case 249:
		s.say("QEMU of %s killed on %s", m.guest.Name, m.dst.Name)
		_ = m.dst.QEMUs.End(s.pid(m.dst.Name, m.guest.Name), m.guest.UUID, true)
	}
	return nil
}

// lostConnection breaks libvirt's connection around the Finish call, after which libvirt tries to resume the source.
type lostConnection struct {
	at        fakevirt.Step // empty if it does not break
	fault     error
	partition bool // the daemons lose contact too, just before Finish
}

// drawLostConnection is drawn in advance, because few migrations are parked at these steps.
func (s *sim) drawLostConnection() lostConnection {
	if s.draw(4, "connection lost") != 3 {
		return lostConnection{}
	}
	lost := []lostConnection{
		{at: fakevirt.StepSwitched, fault: fakevirt.ErrReplyLost},
		{at: fakevirt.StepPerformed, fault: fakevirt.ErrReplyLost},
		{at: fakevirt.StepPerformed, fault: fakevirt.ErrFinishLate},
	}[s.draw(3, "what is lost")]
	lost.partition = s.draw(2, "partition") == 1

	s.lostConnections++
	if errors.Is(lost.fault, fakevirt.ErrFinishLate) && s.lostConnections%2 == 0 { // the destination then has to retract
		lost.fault = errors.Join(lost.fault, fakevirt.ErrCannotContinue)
	}
	return lost
}

// loseConnection returns the fault for a step, usually none.
func (s *sim) loseConnection(lost lostConnection, m *migrating) error {
	if lost.partition && m.step == fakevirt.StepPerformed {
		s.mu.Lock()
		s.cut[link(m.src.Name, m.dst.Name)] = !s.repaired
		s.mu.Unlock()
	}
	if m.step != lost.at {
		return nil
	}
	s.count("connection lost", nil)
	s.letTwice(m)
	return lost.fault
}

// letTwice records that libvirt may now run both QEMUs of this migration, unless the gate refuses.
func (s *sim) letTwice(m *migrating) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, host := range []*cluster.Host{m.src, m.dst} {
		s.twice[s.pid(host.Name, m.guest.Name)] = true
	}
}

func (s *sim) pid(host, guest string) int {
	return s.LastChange(host, guest).PID
}

// breakSomething injects or repairs a fault.
func (s *sim) breakSomething() {
	h := s.host()
	d := h.Daemon()
	dead := s.down(h)
	s.choose(
		choice{30, func() {}},
		choice{when(s.o.crash && d != nil, 12), func() {
			s.say("kill -9 virtlvmd on %s", h.Name)
			s.count("kill -9", nil)
			s.kill(h)
		}},
		choice{when(d == nil && !dead, 200), func() {
			s.say("virtlvmd starts on %s", h.Name)
			h.Launch()
			s.come()
		}},
		choice{when(!dead, 6), func() {
			s.say("the next QEMU on %s does not start", h.Name)
			h.QEMUs.FailNext.Store(true)
		}},
		choice{when(s.o.hostDeath && !dead, 8), func() { s.powerCut(h) }},
		choice{when(s.o.hostDeath && !dead, 3), func() { s.dieWithVGLock(h) }},
		choice{when(s.o.tools, 6), func() { s.loseLUN(h) }},
		choice{when(s.o.hostDeath && d != nil, 4), func() { s.goDown(h) }},
		choice{when(dead && s.quiet(h), 40), func() { s.boot(h) }},
		choice{when(s.o.net && len(s.cut) == 0, 8), func() { s.cutLink(h, s.other(h)) }},
		choice{when(len(s.cut) > 0, 60), s.mend},
		choice{when(s.o.tools, 15), s.tool},
		choice{when(s.o.tools, 10), func() { s.disturbReads(h) }},
		choice{when(s.o.tools && !dead && !s.lockd[h.Name], 3), func() { s.stopLockd(h) }},
		choice{when(s.lockd[h.Name], 100), func() { s.startLockd(h) }},
		choice{when(s.o.claims && dead && s.odd() == nil, 80), func() { s.declareFenced(s.other(h), h) }},
		choice{when(s.o.claims && len(s.hosts) > 2 && s.busy() < 3 && !slices.ContainsFunc(s.hosts, s.isOff), 6), func() { s.unequal(h) }},
	)
}

// declareFenced runs `virtlvm host fenced` for a host that is really off.
func (s *sim) declareFenced(on, dead *cluster.Host) {
	if s.down(on) || on == dead {
		return
	}
	s.begin("host fenced "+dead.Name+" on "+on.Name, []*cluster.Host{on, dead}, func(ctx context.Context) error {
		return on.Request(ctx, func(ctx context.Context, m *cluster.Engine) error {
			_, err := m.DeclareFenced(ctx, api.FencedRequest{Host: dead.Name}, "operator")
			return err
		})
	})
}

// odd returns a host whose member list is incomplete, or nil if all lists agree.
func (s *sim) odd() (h *cluster.Host) {
	for _, name := range s.hosts {
		if len(s.Hosts[name].ClaimMembers()["vg_old"]) < len(s.hosts) {
			h = s.Hosts[name]
		}
	}
	return h
}

func (s *sim) isOff(host string) bool { return s.down(s.Hosts[host]) }

// unequal removes a member from one host's configuration, usually where the guest runs, and starts the guest there; or
// it restores all lists. It avoids the two cases that virtlvm cannot detect: hosts that agree on omitting a member, and
// a host that lists only itself.
func (s *sim) unequal(h *cluster.Host) {
	members, without := slices.Clone(s.hosts), true
	if odd := s.odd(); odd != nil {
		h, without = odd, false
	}
	if without {
		out := s.place(s.all[3])
		members = slices.DeleteFunc(members, func(name string) bool { return name == out.Name })
	}
	if len(members) == 1 {
		members = slices.Clone(s.hosts) // a host that lists only itself queries nobody
	}
	h.SetMembers("vg_old", members...)
	s.say("members of vg_old on %s: %v", h.Name, members)
	if without && !s.down(h) {
		s.start(h, s.all[3].Name)
	}
}

func (s *sim) cutLink(a, b *cluster.Host) {
	if a == b {
		return
	}
	s.mu.Lock()
	s.cut[link(a.Name, b.Name)] = true
	s.mu.Unlock()
	s.say("link of %s and %s is cut", a.Name, b.Name)
}

// mend restores all network links.
func (s *sim) mend() {
	s.mu.Lock()
	s.cut = map[string]bool{}
	s.mu.Unlock()
	s.say("all links are up")
}

// tool makes the next lvchange fail.
func (s *sim) tool() {
	f := san.Fault{Kind: san.FaultActivate, Tool: "lvchange", Times: 1, Host: s.host().Name}
	switch s.draw(3, "fault") {
	case 0:
		f.Kind, f.Stderr = san.FaultExit, "  device-mapper: reload ioctl failed\n"
	case 1:
		f.Kind, f.Match = san.FaultUnlock, "-an"
	}
	id, err := s.SAN.AddFault(f)
	require.NoError(s.t, err)
	s.faults = append(s.faults, id)
	s.say("the next lvchange on %s meets: %s", f.Host, f.Kind)
}

// stopLockd kills lvmlockd. Its leases remain in force.
func (s *sim) stopLockd(h *cluster.Host) {
	s.say("kill -9 lvmlockd on %s", h.Name)
	s.count("lvmlockd killed", h.LVM.StopLvmlockd())
	s.lockd[h.Name] = true
	s.mu.Lock()
	s.dirty = true
	s.mu.Unlock()
}

// startLockd starts lvmlockd, which adopts its locks.
func (s *sim) startLockd(h *cluster.Host) {
	s.say("lvmlockd --adopt 1 starts on %s", h.Name)
	require.NoError(s.t, h.LVM.StartLvmlockd(true))
	delete(s.lockd, h.Name)
	s.mu.Lock()
	s.dirty = true
	s.mu.Unlock()
}

// down reports whether the host is powered off.
func (s *sim) down(h *cluster.Host) bool {
	_, err := os.Stat(h.Virt.RunDir())
	return errors.Is(err, os.ErrNotExist)
}

func (s *sim) powerCut(h *cluster.Host) {
	s.say("POWER CUT of %s", h.Name)
	s.count("power cut", nil)
	s.kill(h)
	h.PowerCut()
	delete(s.lockd, h.Name)
	s.mu.Lock()
	s.dirty = true
	s.mu.Unlock()
	s.come()
}

// goDown runs `systemctl poweroff`: systemd stops the guests and libvirt, which calls no further hooks, and virtlvmd
// releases their volumes.
func (s *sim) goDown(h *cluster.Host) {
	o := s.begin("systemctl poweroff on "+h.Name, []*cluster.Host{h}, func(ctx context.Context) error {
		for _, q := range s.Alive() {
			if q.Host == h {
				_ = h.Virt.KillQEMU(ctx, q.Watched.Name) // it may have just exited
			}
		}
		return h.Request(ctx, func(ctx context.Context, m *cluster.Engine) error { m.Shutdown(ctx); return nil })
	})
	s.run(2*time.Minute, func() bool { return o.done })
	s.powerCut(h)
}

// quiet reports whether all operations from before a power failure have left the host.
func (s *sim) quiet(h *cluster.Host) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.ops {
		if !o.done && slices.Contains(o.hosts, h.Name) {
			return false
		}
	}
	return true
}

func (s *sim) boot(h *cluster.Host) {
	s.say("%s boots", h.Name)
	h.PowerOn()
	for key := range s.hand {
		if strings.HasPrefix(key, h.Name+" ") {
			delete(s.hand, key) // the activation is lost, and must not return
		}
	}
	s.mu.Lock()
	s.dirty = true
	s.mu.Unlock()
	h.Launch()
	s.come()
}
