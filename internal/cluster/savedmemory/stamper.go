package savedmemory

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/engine/env"
)

const (
	parallelStamps = 4 // each call can occupy one of libvirt's workers until a start has ended
	firstPause     = 50 * time.Millisecond
	longestPause   = 30 * time.Second
)

// StampFunc is rpc.Virt.Stamp.
type StampFunc func(ctx context.Context, uuid, stamp string) error

func randomID() string { return rand.Text()[:12] }

// Run stamps guests until ctx ends. No hook waits for it.
func (g *Guard) Run(ctx context.Context, stamp StampFunc) {
	workers := env.NewWorkers(g.e.Env)
	defer workers.Wait()
	slots := make(chan struct{}, parallelStamps)
	limited := func(ctx context.Context, uuid, id string) error {
		slots <- struct{}{}
		defer func() { <-slots }()
		defer task.Begin(ctx)()
		return stamp(ctx, uuid, id)
	}
	for {
		select {
		case <-g.wake:
		case <-ctx.Done():
			return
		}
		for uuid := range g.takeDue() {
			// The retries for a previous run must not delay this one.
			id := g.runs.get(uuid).ID
			workers.Go(ctx, "stamp "+id, func(ctx context.Context) { g.stampRun(ctx, uuid, id, limited) })
		}
	}
}

// Renew requests a new stamp for a guest. It follows each resume, because the pause may have been that of a memory
// snapshot, whose image must not pass for the image of a later save.
func (g *Guard) Renew(uuid string) {
	g.updateRun(uuid, func(r *run) {
		r.Stamp = ""
		r.renewals++
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.due[uuid] = true
	g.wake.Set()
}

// RenewAll is Renew for all guests, after resumes may have been missed.
func (g *Guard) RenewAll() {
	for _, h := range g.e.Holds.Where(func(h model.Hold) bool { return model.IsGuest(h.Owner) }) {
		g.Renew(h.Owner)
	}
}

func (g *Guard) takeDue() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	due := g.due
	g.due = map[string]bool{}
	return due
}

// stampRun returns when a run has a stamp or has ended.
func (g *Guard) stampRun(ctx context.Context, uuid, id string, stamp StampFunc) {
	migrating := func(h model.Hold) bool { return h.Phase != model.PhaseHeld }
	for pause := firstPause; ctx.Err() == nil; wait.Sleep(ctx, pause) {
		r := g.runs.get(uuid)
		holds := g.writerHolds(uuid)
		if id == "" || r.ID != id || r.Stamp != "" || len(holds) == 0 {
			return
		}
		if slices.ContainsFunc(holds, migrating) { // libvirt would let the call wait
			continue
		}
		err := g.stampOnce(ctx, uuid, id, stamp)
		if err == nil {
			return
		}
		pause = min(2*pause, longestPause)
		if pause == longestPause {
			g.e.Log.Warn("cannot stamp a guest, so a copy of a saved image may be refused; will retry", "guest", holds[0].Guest, "err", err)
		}
	}
}

// stampOnce sets a new stamp. If Renew is called meanwhile, a memory snapshot may contain that stamp or be later than its
// time, so the run stays without a confirmed one, and the pass that Renew has requested sets another.
func (g *Guard) stampOnce(ctx context.Context, uuid, id string, stamp StampFunc) error {
	renewals := g.runs.get(uuid).renewals
	next := id + "." + randomID()
	began := time.Now().UnixMilli()
	if err := stamp(ctx, uuid, next); err != nil {
		return err
	}
	g.updateRun(uuid, func(r *run) {
		if r.ID == id && r.renewals == renewals {
			r.Stamp = next
			r.Since = max(r.Since, began)
		}
	})
	return nil
}
