package cluster

import (
	"context"
	"sync"
)

// task is the unit of work of a goroutine: an administrator's command, a peer request or the loop of a daemon. The
// context carries it across hosts and programs. Only the simulation uses it.
type task struct {
	name string
	// budget is the number of points that it may pass without blocking. Only the task's goroutine accesses it, or the
	// simulation while that goroutine is blocked.
	budget int
	// free is set for the simulation's own task, which never blocks.
	free bool
	// looked is the simulation step at which it last read the leases.
	looked int
	// lending orders the children of a task that calls several hosts at once.
	lending sync.Mutex
}

type taskKey struct{}

func taskOf(ctx context.Context) *task {
	t, _ := ctx.Value(taskKey{}).(*task)
	return t
}

func withTask(ctx context.Context, t *task) context.Context {
	return context.WithValue(ctx, taskKey{}, t)
}

// named starts a task.
func (c *Cluster) named(ctx context.Context, name string) context.Context {
	return withTask(ctx, &task{name: name})
}

// child returns a task that borrows the budget of the current one. The waiting parent calls back after the child has
// ended.
func (c *Cluster) child(ctx context.Context, what string) (_ context.Context, back func()) {
	t := taskOf(ctx)
	if t == nil {
		return ctx, func() {}
	}
	t.lending.Lock()
	defer t.lending.Unlock()
	k := &task{name: t.name + " > " + what, budget: t.budget, looked: t.looked}
	t.budget = 0
	return withTask(ctx, k), func() {
		t.lending.Lock()
		defer t.lending.Unlock()
		t.budget, t.looked = k.budget, k.looked
	}
}
