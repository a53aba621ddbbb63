package env

import (
	"context"
	"sync"
)

// WorkerLabel begins the Branch label of every task of Workers.
const WorkerLabel = "worker "

// Workers runs background tasks. Tasks with the same key run one at a time, and different keys are independent.
type Workers struct {
	// Finished is raised whenever a task ends.
	Finished Flag

	env     *Env
	running sync.WaitGroup
	mu      sync.Mutex
	next    map[string]func(context.Context) // has an entry, possibly nil, for each busy key
}

// NewWorkers returns idle Workers.
func NewWorkers(e *Env) *Workers {
	return &Workers{Finished: make(Flag, 1), env: e, next: map[string]func(context.Context){}}
}

// Go starts a task without waiting for it. If the key is busy, the task runs next and replaces any that is waiting.
func (w *Workers) Go(ctx context.Context, key string, task func(context.Context)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, busy := w.next[key]; busy {
		w.next[key] = task
		return
	}
	w.next[key] = nil
	w.running.Go(func() {
		for ; task != nil; task = w.takeNext(key) {
			if ctx.Err() == nil {
				task(w.env.Branch(ctx, WorkerLabel+key))
				w.Finished.Set()
			}
		}
	})
}

func (w *Workers) takeNext(key string) func(context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	task := w.next[key]
	w.next[key] = nil
	if task == nil {
		delete(w.next, key)
	}
	return task
}

// Wait waits until all keys are idle. It must not run concurrently with Go.
func (w *Workers) Wait() { w.running.Wait() }
