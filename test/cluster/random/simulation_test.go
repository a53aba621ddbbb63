package random

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"virtlvm/test/cluster"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// sim runs a cluster under a schedule that rapid draws: which goroutine continues and how far, when time passes, what
// administrators do and what fails. It runs in a testing/synctest bubble, so time is simulated, and only one goroutine
// runs at a time, so the same draws reproduce the same run.
//
// A goroutine blocks at each Point until the schedule resumes it, unless its task has a budget of points left. Only the
// test's goroutine draws.
type sim struct {
	*cluster.Cluster
	t     cluster.TB
	hosts []string
	all   []cluster.Guest
	o     swarm
	dice  dice
	tally *tally

	mu     sync.Mutex
	seq    int
	events int // number of events so far
	parked []*waiter
	timers []*timer
	locks  map[string]*lock
	mail   []*letter
	ops    []*op
	cut    map[string]bool // links that are down, "a b" in the order of names
	dirty  bool            // locks, devices or QEMUs have changed since the last check
	shared map[string]int  // the event since which a host has shared a volume, by "host vg/lv"
	// repaired is set once no further link may be cut.
	repaired bool
	twice    map[int]bool // PIDs of QEMUs that libvirt or an administrator lets run beside another
	faults   []int
	hand     map[string]bool // "host vg/lv" that an administrator has activated; false once released
	lockd    map[string]bool // hosts whose lvmlockd is down
	// granted are the newest domains with a grant, by "host guest".
	granted    map[string][]byte
	over       bool   // the schedule has ended, and nothing blocks any more
	migrations int    // started by administrators
	bad        string // the first violated invariant
	trace      []event

	lostConnections int // drawn so far
}

// event is a line of the trace. who is empty for a decision of the schedule.
type event struct {
	at        time.Time
	who, what string
}

// waiter is a goroutine that is blocked at a point.
type waiter struct {
	seq  int
	task *cluster.Task
	d    *cluster.Daemon // nil for a program or an administrator
	what string
	// point is set for a goroutine of a daemon. changes is set if it has just had a side effect.
	point   cluster.Point
	changes bool
	seen    bool // recorded in the trace
	wake    chan struct{}
	// step is set if a migration waits after a step, and fault is the error to inject there.
	step  *migrating
	fault error
}

// timer is a pending time.After of an engine.
type timer struct {
	at   time.Time
	seq  int
	d    *cluster.Daemon
	fire chan time.Time
}

// swarm selects the faults and features that a schedule may use.
type swarm struct {
	crash, hostDeath, net, hand, tools, hints, postCopy bool
	// isolate enables the isolation of stale sources. With skew, the clocks differ by hours.
	isolate, skew bool
	// plug enables hot-plugging of disks.
	plug bool
	// claims adds a guest with a disk in a VG without lvmlockd.
	claims bool
	// lvs makes the hosts list each new version of a VG with that program.
	lvs bool
	// ungated lists the hosts without the gate.
	ungated []string
}

// tally counts the events of all schedules.
type tally struct {
	mu sync.Mutex
	n  map[string]int
}

func (s *sim) count(what string, err error) {
	if err != nil {
		what += " (failed)"
	}
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	s.tally.n[what]++
}

// op is an operation of an administrator or of libvirt.
type op struct {
	name  string
	hosts []string // the hosts involved
	done  bool
	err   error
}

// newSim creates a cluster whose guests are defined on all hosts, and starts the first guest.
func newSim(t cluster.TB, hosts []string, o swarm, dice dice, tally *tally, docs *fakevirt.Documents) *sim {
	s := &sim{
		t: t, hosts: hosts, o: o, dice: dice, tally: tally, locks: map[string]*lock{}, cut: map[string]bool{}, shared: map[string]int{},
		twice: map[int]bool{}, hand: map[string]bool{}, lockd: map[string]bool{}, granted: map[string][]byte{},
	}
	s.Cluster = cluster.NewWith(t, cluster.Options{
		Hosts: hosts, VGs: []san.VGSpec{{Name: "vg_san"}, {Name: "vg_two"}, {Name: "vg_old", LockType: san.LockNone}}, Memory: true,
		Timeout: 20 * time.Second, Patience: time.Minute, Lock: s.lock, After: s.after, Changed: s.onChange,
		Documents: docs, ListWithLVS: o.lvs,
	})
	s.SAN.Wait = s.program
	s.At.Set(s.at)
	s.Pause = s.pause
	s.Granted = func(host, guest string, xml []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.granted[host+" "+guest] = xml
	}
	s.Net.Set(s)
	for i, name := range hosts {
		h := s.Hosts[name]
		h.ReportLeftover.Store(!o.isolate)
		h.Ungated.Store(slices.Contains(o.ungated, h.Name))
		if o.skew {
			h.Skew.Set(time.Duration(3*i-4) * time.Hour)
		}
	}
	s.define()
	return s
}

// Blocking a goroutine at a point.

func (s *sim) at(ctx context.Context, d *cluster.Daemon, p cluster.Point) {
	t := cluster.TaskOf(ctx)
	if t == nil {
		t = &cluster.Task{Name: d.Host.Name + " aside"}
	}
	if t.Free {
		return
	}
	if p.Kind == "look" && p.After {
		if strings.HasPrefix(p.What, "sanlock direct dump") {
			s.mu.Lock()
			t.Looked = s.events
			s.mu.Unlock()
		}
		return
	}
	s.wait(&waiter{task: t, d: d, what: p.String(), point: p})
}

// wait blocks until the schedule resumes the goroutine.
func (s *sim) wait(w *waiter) {
	s.mu.Lock()
	if s.over || w.d != nil && w.d.Gone() {
		s.mu.Unlock()
		return
	}
	s.park(w)
	s.mu.Unlock()
	<-w.wake
}

// park must be called with s.mu held.
func (s *sim) park(w *waiter) {
	s.seq++
	w.seq, w.wake = s.seq, make(chan struct{})
	s.parked = append(s.parked, w)
}

// program is the point of an LVM command with side effects, which belongs to no daemon.
func (s *sim) program(ctx context.Context, host string, command []string, _ time.Duration) {
	if command[0] != "lvchange" {
		return
	}
	t := cluster.TaskOf(ctx)
	if t == nil {
		t = &cluster.Task{Name: host + " program"}
	}
	s.wait(&waiter{task: t, what: strings.Join(command, " ") + " runs on " + host, changes: true})
}

// pause is the point at which several operations may be woken together.
func (s *sim) pause(ctx context.Context, what string) {
	if t := cluster.TaskOf(ctx); t != nil {
		s.wait(&waiter{task: t, what: what})
	}
}

func (s *sim) onChange(host string, change fakevirt.Change) {
	s.mu.Lock()
	s.dirty = true
	s.note(host, "status of "+change.Guest+": "+change.State+" "+change.Async)
	s.mu.Unlock()
	if d := s.Hosts[host].Daemon(); d != nil && s.o.hints {
		d.Engine.Kick()
	}
}

// lock is a guest lock of libvirt.
type lock struct {
	held  bool
	queue []*waiter
}

func (s *sim) lock(host, name string) (func(), error) {
	s.mu.Lock()
	l := s.locks[host+" "+name]
	if l == nil {
		l = &lock{}
		s.locks[host+" "+name] = l
	}
	if !l.held {
		l.held = true
		s.mu.Unlock()
		return func() { s.unlock(l) }, nil
	}
	w := &waiter{task: &cluster.Task{Name: host + " libvirt"}, what: "lock of " + name, wake: make(chan struct{})}
	l.queue = append(l.queue, w)
	s.mu.Unlock()
	<-w.wake
	return func() { s.unlock(l) }, nil
}

// unlock passes the lock to the next waiter, which continues when the schedule resumes it.
func (s *sim) unlock(l *lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(l.queue) == 0 {
		l.held = false
		return
	}
	w := l.queue[0]
	l.queue = l.queue[1:]
	if s.over {
		close(w.wake)
		return
	}
	s.seq++
	w.seq = s.seq
	s.parked = append(s.parked, w)
}

func (s *sim) after(d *cluster.Daemon, pause time.Duration) <-chan time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return time.After(pause)
	}
	s.seq++
	t := &timer{at: time.Now().Add(pause), seq: s.seq, d: d, fire: make(chan time.Time, 1)}
	s.timers = append(s.timers, t)
	return t.fire
}

// Resuming goroutines.

// come waits until every goroutine has reached a point, and checks the invariants.
func (s *sim) come() {
	synctest.Wait()
	s.mu.Lock()
	sort.SliceStable(s.parked, func(i, j int) bool {
		a, b := s.parked[i], s.parked[j]
		if a.task.Name != b.task.Name {
			return a.task.Name < b.task.Name
		}
		return a.seq < b.seq
	})
	sort.SliceStable(s.mail, func(i, j int) bool {
		a, b := s.mail[i], s.mail[j]
		if a.name != b.name {
			return a.name < b.name
		}
		return a.seq < b.seq
	})
	var convert []*waiter
	for _, w := range s.parked {
		if w.seen {
			continue
		}
		w.seen = true
		s.note(w.task.Name, w.what)
		s.dirty = s.dirty || w.changes || w.point.Kind == "change"
		if !w.point.After && strings.HasPrefix(w.point.What, "lvchange -aey ") {
			convert = append(convert, w)
		}
	}
	s.mu.Unlock()
	s.verify()
	for _, w := range convert {
		s.mayConvert(w.task, w.d.Host, strings.Fields(w.point.What)[2:])
	}
}

// eager returns a goroutine or a request that has budget left.
func (s *sim) eager() (w *waiter, l *letter) {
	for _, w := range s.parked {
		if w.task.Budget > 0 {
			return w, nil
		}
	}
	for _, l := range s.mail {
		if l.task.Budget > 0 {
			return nil, l
		}
	}
	return nil, nil
}

// goOn resumes everything that has budget left, one at a time.
func (s *sim) goOn() {
	for s.come(); s.bad == ""; s.come() {
		switch w, l := s.eager(); {
		case w != nil:
			w.task.Budget--
			s.release(w)
		case l != nil:
			s.take(l)
			s.deliver(l, false)
		default:
			return
		}
	}
}

func (s *sim) release(w *waiter) {
	s.mu.Lock()
	s.parked = slices.DeleteFunc(s.parked, func(o *waiter) bool { return o == w })
	s.mu.Unlock()
	close(w.wake)
}

// advance advances the simulated time.
func (s *sim) advance(d time.Duration) {
	end := time.Now().Add(d)
	for s.bad == "" {
		t := s.nextTimer()
		if t == nil || t.at.After(end) {
			time.Sleep(time.Until(end))
			s.come()
			return
		}
		time.Sleep(time.Until(t.at))
		s.come()
		s.mu.Lock()
		s.timers = slices.DeleteFunc(s.timers, func(o *timer) bool { return o == t })
		s.mu.Unlock()
		t.fire <- time.Now()
		s.come()
	}
}

func (s *sim) nextTimer() *timer {
	s.mu.Lock()
	defer s.mu.Unlock()
	var next *timer
	for _, t := range s.timers {
		if next == nil || t.before(next) {
			next = t
		}
	}
	return next
}

func (t *timer) before(o *timer) bool {
	switch {
	case !t.at.Equal(o.at):
		return t.at.Before(o.at)
	case t.d.Host != o.d.Host:
		return t.d.Host.Name < o.d.Host.Name
	}
	return t.seq < o.seq
}

// kill is kill -9 of a host's daemon.
func (s *sim) kill(h *cluster.Host) {
	d := h.Daemon()
	if d == nil {
		return
	}
	d.Kill()
	s.mu.Lock()
	var woken []*waiter
	for _, w := range s.parked {
		if w.d == d {
			woken = append(woken, w)
		}
	}
	s.parked = slices.DeleteFunc(s.parked, func(w *waiter) bool { return w.d == d })
	for _, t := range s.timers {
		if t.d == d {
			t.fire <- time.Now()
		}
	}
	s.timers = slices.DeleteFunc(s.timers, func(t *timer) bool { return t.d == d })
	s.mu.Unlock()
	for _, w := range woken {
		close(w.wake) // it exits
	}
	s.come()
}

// end lets all goroutines finish, so that the bubble can end.
func (s *sim) end() {
	s.mu.Lock()
	s.over = true
	parked := s.parked
	s.parked = nil
	s.mu.Unlock()
	for _, h := range s.Hosts {
		if d := h.Daemon(); d != nil {
			d.Kill()
		}
	}
	for _, t := range s.timers {
		t.fire <- time.Now()
	}
	for _, w := range parked {
		close(w.wake)
	}
	for _, l := range s.mail {
		l.answer(nil, cluster.Unreachable(l.to))
	}
	time.Sleep(time.Hour)
}

// note must be called with s.mu held.
func (s *sim) note(who, what string) {
	s.events++
	s.trace = append(s.trace, event{at: time.Now(), who: who, what: what})
}

func (s *sim) say(format string, a ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.note("", fmt.Sprintf(format, a...))
}

// story formats the trace.
func (s *sim) story() string {
	var b strings.Builder
	begin := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the start of time in every bubble
	for _, e := range s.trace {
		fmt.Fprintf(&b, "%8.3f ", e.at.Sub(begin).Seconds())
		if e.who == "" {
			fmt.Fprintf(&b, "== %s\n", e.what)
			continue
		}
		fmt.Fprintf(&b, "   %s: %s\n", e.who, e.what)
	}
	// The UUIDs of the fake SAN are random.
	story := regexp.MustCompile(`LVM-[0-9A-Za-z]{64}`).ReplaceAllString(b.String(), "LVM-...")
	return regexp.MustCompile(`\w{6}(-\w{4}){5}-\w{6}`).ReplaceAllString(story, "UUID")
}

// fail records the first violated invariant.
func (s *sim) fail(format string, a ...any) {
	if s.bad == "" {
		s.bad = fmt.Sprintf(format, a...)
	}
}

// verify checks the safety invariants if anything has changed.
func (s *sim) verify() {
	s.mu.Lock()
	dirty := s.dirty
	s.dirty = false
	s.mu.Unlock()
	if !dirty {
		return
	}
	table, err := s.Table()
	bad := ""
	if err != nil {
		bad = err.Error()
	} else {
		bad = s.UnsafeIn(table, s.allowed)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if bad != "" {
		s.fail("%s", bad)
	}
	now := map[string]int{}
	for host, helds := range table {
		for _, held := range helds {
			if held.Lock == "sh" {
				key := host + " " + held.Volume
				now[key] = s.events
				if since, ok := s.shared[key]; ok {
					now[key] = since
				}
			}
		}
	}
	s.shared = now
}

// allowed reports whether libvirt or an administrator has let two QEMUs of one guest run together, one of them on a host
// without the gate. Between hosts that have it, nothing is allowed.
func (s *sim) allowed(a, b cluster.QEMU) bool {
	if !a.Host.Ungated.Load() && !b.Host.Ungated.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return a.Watched.Name == b.Watched.Name && (s.twice[a.PID] || s.twice[b.PID])
}

// mayConvert checks rule 6: a shared lock becomes exclusive only if the lease shows no other live holder.
func (s *sim) mayConvert(t *cluster.Task, h *cluster.Host, volumes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range volumes {
		if _, mine := s.shared[h.Name+" "+v]; !mine {
			continue
		}
		for _, other := range s.hosts {
			if since, too := s.shared[other+" "+v]; too && other != h.Name && since < t.Looked {
				s.fail("%s converts %s to exclusive although its lease shows %s", h.Name, v, other)
			}
		}
	}
}

// The simulated network.

// letter is a request in transit.
type letter struct {
	task                 *cluster.Task
	seq                  int
	from, to, path, name string
	body                 []byte
	ctx                  context.Context
	mu                   sync.Mutex
	answered             bool
	reply                chan reply
}

type reply struct {
	data []byte
	err  error
}

func (l *letter) answer(data []byte, err error) { l.answerWith(0, data, err) }

// answerWith delivers the response, and returns the remaining budget to the sender.
func (l *letter) answerWith(budget int, data []byte, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.answered {
		l.answered = true
		l.task.Budget = budget
		l.reply <- reply{data, err}
	}
}

// forget records that the sender no longer waits for the response.
func (l *letter) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered = true
}

// callTimeout is the default of [peers] call_timeout.
const callTimeout = 15 * time.Second

// Call implements Net.
func (s *sim) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	t := cluster.TaskOf(ctx)
	if t == nil {
		t = &cluster.Task{Name: from + " aside"}
	}
	l := &letter{task: t, from: from, to: to, path: path, body: body, ctx: ctx, reply: make(chan reply, 1)}
	l.name = t.Name + " > " + path + " on " + to
	s.mu.Lock()
	if s.over || s.Hosts[to] == nil || s.cut[link(from, to)] {
		s.mu.Unlock()
		return nil, cluster.Unreachable(to)
	}
	s.seq++
	l.seq = s.seq
	s.mail = append(s.mail, l)
	s.mu.Unlock()
	select {
	case r := <-l.reply:
		return r.data, r.err
	case <-ctx.Done():
	}
	l.forget()
	return nil, cluster.BrokenOff(to)
}

func link(a, b string) string {
	if b < a {
		a, b = b, a
	}
	return a + " " + b
}

func (s *sim) take(l *letter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mail = slices.DeleteFunc(s.mail, func(o *letter) bool { return o == l })
}

// deliver passes a request to its host with the sender's remaining budget, and returns the response unless it is lost.
func (s *sim) deliver(l *letter, lost bool) {
	work := &cluster.Task{Name: l.name, Budget: l.task.Budget, Looked: l.task.Looked}
	l.task.Budget = 0
	ctx := l.ctx
	if lost {
		ctx = context.WithoutCancel(ctx) // the receiver does not learn of the cancellation
	}
	go func() {
		data, err := s.Hosts[l.to].Serve(cluster.WithTask(ctx, work), l.from, l.path, l.body)
		switch {
		case lost:
		case ctx.Err() != nil: // the handler continues with its budget
			l.answer(data, err)
		default:
			l.answerWith(work.Budget, data, err)
		}
	}()
}
