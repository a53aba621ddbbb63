package cluster

import (
	"context"
	"sync"
)

// Task is the unit of work of a goroutine: an administrator's command, a peer request or the loop of a daemon. The
// context carries it across hosts and programs. Only the simulation uses it.
type Task struct {
	Name string
	// Budget is the number of points that it may pass without blocking. Only the task's goroutine accesses it, or the
	// simulation while that goroutine is blocked.
	Budget int
	// Free is set for the simulation's own task, which never blocks.
	Free bool
	// Looked is the simulation step at which it last read the leases.
	Looked int
	// lending orders the children of a task that calls several hosts at once.
	lending sync.Mutex
}

type taskKey struct{}

// TaskOf returns the task of a context, or nil.
func TaskOf(ctx context.Context) *Task {
	t, _ := ctx.Value(taskKey{}).(*Task)
	return t
}

// WithTask returns a context that belongs to a task.
func WithTask(ctx context.Context, t *Task) context.Context {
	return context.WithValue(ctx, taskKey{}, t)
}

// Named starts a task.
func (c *Cluster) Named(ctx context.Context, name string) context.Context {
	return WithTask(ctx, &Task{Name: name})
}

// child returns a task that borrows the budget of the current one. The waiting parent calls back after the child has
// ended.
func (c *Cluster) child(ctx context.Context, what string) (_ context.Context, back func()) {
	t := TaskOf(ctx)
	if t == nil {
		return ctx, func() {}
	}
	t.lending.Lock()
	defer t.lending.Unlock()
	k := &Task{Name: t.Name + " > " + what, Budget: t.Budget, Looked: t.Looked}
	t.Budget = 0
	return WithTask(ctx, k), func() {
		t.lending.Lock()
		defer t.lending.Unlock()
		t.Budget, t.Looked = k.Budget, k.Looked
	}
}
