package executor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/engine/env"
)

// Queues serializes the changes to each VG and tracks LVM commands that hang.
type Queues struct {
	QueuesDeps

	mu  sync.Mutex
	vgs map[string]*vgQueue
}

// QueuesDeps lists the dependencies of Queues.
type QueuesDeps struct {
	*env.Env
	Signals *env.Signals
}

// NewQueues returns an initialized Queues.
func NewQueues(d QueuesDeps) *Queues {
	return &Queues{QueuesDeps: d, vgs: map[string]*vgQueue{}}
}

// vgQueue admits one change to a VG at a time, so that what was observed before a change still holds when it is
// applied.
type vgQueue struct {
	lock  chan struct{} // contains a token while the VG is unlocked
	stuck []*stuck      // oldest first; guarded by Queues.mu
	// version counts lock acquisitions and the starts and ends of commands. It is guarded by Queues.mu.
	version  uint64
	changes  uint64           // see Changes
	watchers map[*func()]bool // see Watch
}

// stuck is an LVM command that is still running after its deadline.
type stuck struct {
	command string
	pid     int
	since   time.Time
}

// queue returns the queue of a VG. The caller holds qs.mu.
func (qs *Queues) queue(vg string) *vgQueue {
	q := qs.vgs[vg]
	if q == nil {
		q = &vgQueue{lock: make(chan struct{}, 1), watchers: map[*func()]bool{}}
		q.lock <- struct{}{}
		qs.vgs[vg] = q
	}
	return q
}

// Lock acquires the VG lock. It fails immediately if the VG is stuck, because the next command would hang too.
func (qs *Queues) Lock(ctx context.Context, vg string) (unlock func(), err error) {
	qs.mu.Lock()
	q := qs.queue(vg)
	qs.mu.Unlock()
	if err := qs.Check(vg); err != nil {
		return nil, err
	}
	select {
	case <-q.lock: // a free lock is acquired even if ctx has ended
		return qs.locked(vg, q)
	default:
	}
	defer qs.Watch(ctx, vg)()
	defer api.WaitingFor(ctx, "another operation on volume group "+vg)()
	select {
	case <-q.lock:
		return qs.locked(vg, q)
	case <-ctx.Done():
		return nil, api.Errorf(api.KindUnknown, "%s is busy: timed out waiting for another operation on the volume group; "+
			"see %s and try again", vg, api.Advise("virtlvm command list --all"))
	}
}

// locked completes Lock, unless the VG became stuck during the wait.
func (qs *Queues) locked(vg string, q *vgQueue) (unlock func(), err error) {
	unlock = func() { q.lock <- struct{}{} }
	qs.mu.Lock()
	q.version++
	qs.mu.Unlock()
	if err := qs.Check(vg); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// Versions returns the versions of the VGs that are not locked.
func (qs *Queues) Versions() map[string]uint64 {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	all := make(map[string]uint64, len(qs.vgs))
	for vg, q := range qs.vgs {
		if len(q.lock) == 1 {
			all[vg] = q.version
		}
	}
	return all
}

// touch invalidates earlier observations of a VG. A release leaves its listing valid.
func (qs *Queues) touch(vg string, release bool) {
	if vg == "" {
		return
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.queue(vg)
	q.version++
	if !release {
		q.changes++
	}
	for report := range q.watchers {
		(*report)()
	}
}

// Watch reports progress to a waiting hook call whenever a command on the VG starts or ends, until stop is called.
func (qs *Queues) Watch(ctx context.Context, vg string) (stop func()) {
	report := func() { api.ReportProgress(ctx) }
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.queue(vg).watchers[&report] = true
	return func() {
		qs.mu.Lock()
		defer qs.mu.Unlock()
		delete(qs.queue(vg).watchers, &report)
	}
}

// Changes returns a counter that increases whenever a command starts or ends that may change the metadata of a VG, or that
// acquires a lock.
func (qs *Queues) Changes(vg string) uint64 {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.queue(vg).changes
}

// Check fails if an LVM command hangs on a VG.
func (qs *Queues) Check(vg string) error {
	if text := qs.Stuck(vg); text != "" {
		return api.Errorf(api.KindStuck, "%s is stuck: %s", vg, text)
	}
	return nil
}

func (s *stuck) text(now time.Time) string {
	return fmt.Sprintf("'%s' (pid %d) has been running for %s; check the storage, sanlock and lvmlockd (virtlvm resumes automatically when the command exits)",
		s.command, s.pid, now.Sub(s.since).Round(time.Second))
}

// MarkStuck marks a VG as stuck until a timed-out command exits, and then requests a pass.
func (qs *Queues) MarkStuck(vg string, te *run.TimeoutError, since time.Time) {
	select {
	case <-te.Done:
		return // SIGTERM ended it
	default:
	}
	s := &stuck{command: run.Brief(te.Argv), pid: te.PID, since: since}
	qs.mu.Lock()
	q := qs.queue(vg)
	q.stuck = append(q.stuck, s)
	qs.mu.Unlock()
	qs.Log.Error("LVM command is hung; guest starts in its volume group are refused until it exits", "vg", vg, "command", s.command, "pid", s.pid)
	go func() {
		<-te.Done
		qs.mu.Lock()
		q.version++
		q.changes++
		q.stuck = slices.DeleteFunc(q.stuck, func(other *stuck) bool { return other == s })
		qs.mu.Unlock()
		qs.Log.Info("hung LVM command has exited", "vg", vg, "command", s.command, "pid", s.pid)
		qs.Signals.Kick()
	}()
}

// Stuck describes the oldest LVM command that hangs on a VG, if any.
func (qs *Queues) Stuck(vg string) string {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if q := qs.queue(vg); len(q.stuck) > 0 {
		return q.stuck[0].text(qs.Now())
	}
	return ""
}

// Version returns a counter that increases whenever a VG is locked or changed.
func (qs *Queues) Version(vg string) uint64 {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.queue(vg).version
}

// Drain waits until no VG is locked or ctx ends. Commands that are still running are journalled and outlive the daemon.
func (qs *Queues) Drain(ctx context.Context) {
	for {
		qs.mu.Lock()
		busy := 0
		for _, q := range qs.vgs {
			if len(q.lock) == 0 {
				busy++
			}
		}
		qs.mu.Unlock()
		if busy == 0 {
			return
		}
		select {
		case <-ctx.Done():
			qs.Log.Warn("LVM commands are still running; their results will be checked when the daemon restarts", "volume_groups", busy)
			return
		case <-qs.After(20 * time.Millisecond):
		}
	}
}
