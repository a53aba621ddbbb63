package inventory

import (
	"context"
	"sync"
	"time"

	"virtlvm/internal/san/lvm"
)

// reuseFor is how long one step of an operation may rely on what it has read from LVM.
const reuseFor = 3 * time.Second

// reads are the results of LVM reports within one step.
type reads struct {
	mu      sync.Mutex
	results map[source]read
}

type source struct {
	catalog    *Catalog
	report, vg string
}

type read struct {
	value   any
	changes uint64
	at      time.Duration // uptime
}

type readsKey struct{}

// Reusing returns a context for one step of an operation. Within it, an LVM report is repeated only if it is no longer
// recent, or if this host has run a command on the VG since. Acquiring a lock is such a command.
func Reusing(ctx context.Context) context.Context {
	return context.WithValue(ctx, readsKey{}, &reads{results: map[source]read{}})
}

// Reread discards the reports of a Reusing context, before a change that cannot be undone.
func Reread(ctx context.Context) {
	if r, ok := ctx.Value(readsKey{}).(*reads); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		clear(r.results)
	}
}

// SaveReports keeps the reports of a Reusing context for a later step, where the same rules for reuse apply.
func (ct *Catalog) SaveReports(ctx context.Context) {
	r, _ := ctx.Value(readsKey{}).(*reads)
	ct.saved.Store(r)
}

// WithSavedReports returns a context with the saved reports, if there are any. They are handed out once.
func (ct *Catalog) WithSavedReports(ctx context.Context) context.Context {
	if r := ct.saved.Swap(nil); r != nil {
		return context.WithValue(ctx, readsKey{}, r)
	}
	return ctx
}

// reuse runs a report on a VG, or on all VGs if vg is empty, unless the context has its result.
func reuse[T any](ctx context.Context, ct *Catalog, report, vg string, run func() (T, error)) (T, error) {
	r, ok := ctx.Value(readsKey{}).(*reads)
	if !ok {
		return run()
	}
	key, changes := source{ct, report, vg}, ct.Queues.Changes(vg)
	r.mu.Lock()
	last, found := r.results[key]
	r.mu.Unlock()
	if found && last.changes == changes && ct.Uptime()-last.at < reuseFor {
		return last.value.(T), nil
	}
	value, err := run()
	if err == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.results[key] = read{value, changes, ct.Uptime()}
	}
	return value, err
}

// FirstExtents locates the start of each volume of a VG.
func (ct *Catalog) FirstExtents(ctx context.Context, vg string) (map[string]lvm.Extent, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return nil, err
	}
	return reuse(ctx, ct, "extents", vg, func() (map[string]lvm.Extent, error) { return ct.LVM.FirstExtents(ctx, vg) })
}

// Segments locates the areas of each linear volume of a VG.
func (ct *Catalog) Segments(ctx context.Context, vg string) (map[string][]lvm.Extent, error) {
	if err := ct.Queues.Check(vg); err != nil {
		return nil, err
	}
	return reuse(ctx, ct, "segments", vg, func() (map[string][]lvm.Extent, error) { return ct.LVM.Segments(ctx, vg) })
}
