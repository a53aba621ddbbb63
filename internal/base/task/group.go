package task

import (
	"context"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/base/alarm"
)

// Group runs tasks and times their passes. It is safe for concurrent use.
type Group struct {
	AwaitScan func(context.Context) error

	mu    sync.Mutex
	tasks []*tracked
	clock *clock
}

type tracked struct {
	Task
	clock *clock
	done  chan struct{}

	mu     sync.Mutex
	open   map[*time.Time]bool // the beginnings of the passes in progress
	passes uint64
	busy   time.Duration
}

type trackedKey struct{}

// Start runs each task in a goroutine of its own.
func (g *Group) Start(ctx context.Context, tasks ...Task) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.clock == nil {
		g.clock = &clock{origin: time.Now()}
	}
	for _, declared := range tasks {
		t := &tracked{Task: declared, clock: g.clock, done: make(chan struct{}), open: map[*time.Time]bool{}}
		g.tasks = append(g.tasks, t)
		go func() {
			defer close(t.done)
			if !t.AfterScan || g.AwaitScan(ctx) == nil {
				t.Run(context.WithValue(ctx, trackedKey{}, t))
			}
		}()
	}
}

// Begin marks a pass of the task to which ctx belongs, if any. Passes may overlap.
func Begin(ctx context.Context) (end func()) {
	t, ok := ctx.Value(trackedKey{}).(*tracked)
	if !ok {
		return func() {}
	}
	began := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[&began] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.open, &began)
		t.passes++
		t.busy += time.Since(began)
	}
}

func (g *Group) all() []*tracked {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.tasks)
}

// Wait returns when the named tasks, or else all, have ended, or when ctx does.
func (g *Group) Wait(ctx context.Context, names ...string) {
	for _, t := range g.all() {
		if len(names) > 0 && !slices.Contains(names, t.Name) {
			continue
		}
		select {
		case <-t.done:
		case <-ctx.Done():
		}
	}
}

// Status describes a task.
type Status struct {
	Name    string
	Passes  uint64        // that have ended
	Busy    time.Duration // their total duration
	Overdue bool
}

// Status describes all tasks that were started.
func (g *Group) Status() (all []Status) {
	for _, t := range g.all() {
		all = append(all, t.status())
	}
	return all
}

func (t *tracked) status() Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := Status{Name: t.Name, Passes: t.passes, Busy: t.busy}
	for began := range t.open {
		s.Overdue = s.Overdue || time.Since(*began) > t.Deadline
	}
	return s
}

// Problems reports the overdue tasks. It depends on no task itself.
func (g *Group) Problems() (all []*alarm.Problem) {
	for _, t := range g.all() {
		if t.status().Overdue {
			about := alarm.About{Name: t.Name, Detail: "a pass has not ended within " + t.Deadline.String()}
			all = append(all, alarm.TaskOverdue.Raise(about))
		}
	}
	return all
}
