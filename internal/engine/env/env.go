// Package env defines the engine's environment: host identity, clock, settings, and the interfaces to the journal,
// LVM, libvirt and other hosts. The simulation replaces all of them.
package env

import (
	"context"
	"log/slog"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/capacity"
)

// Env is the immutable context that all components share.
type Env struct {
	Host   string
	BootID string
	Log    *slog.Logger
	Now    func() time.Time
	Uptime func() time.Duration
	After  func(time.Duration) <-chan time.Time
	// Branch labels the context of a new goroutine, so that the simulation can schedule it deterministically.
	Branch func(ctx context.Context, label string) context.Context
	// Resumed, if set, is called by a goroutine before it joins a batch and after it has waited, for the same purpose.
	Resumed func(context.Context)
	// Settings is called at each use, so that a reload takes effect.
	Settings func() Settings
}

// Settings is the engine's part of the configuration.
type Settings struct {
	Scope          func(vg string) bool // whether the configuration includes a VG
	CommandTimeout time.Duration        // for one LVM command
	BootWait       time.Duration        // how long a start waits for storage after boot
	LockstartRetry time.Duration
	ListWithLVS    bool // never parse the metadata text
	JournalKeep    time.Duration
	BreakGlass     func() bool
	Retain         bool // keep exclusive locks after a guest stops
	// Claims lists the members, in order, of each VG that is managed without lvmlockd (unsafe_claims).
	Claims map[string][]string
	// IsolateLeftovers disconnects a stale source domain from its volumes and keeps it paused.
	IsolateLeftovers bool
	Thin             capacity.Policy
}

// UptimeMillis returns the uptime rounded down to 10 ms, like the hook's time stamps.
func (e *Env) UptimeMillis() int64 { return e.Uptime().Milliseconds() / 10 * 10 }

// Sleep waits on the injected clock. It fails if ctx ends first.
func (e *Env) Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-e.After(d):
		return nil
	case <-ctx.Done():
		return api.NewError(api.KindUnknown, "the operation timed out")
	}
}

// Retry waits for the next attempt of a retry loop. It returns false if the deadline has passed or ctx ends.
func (e *Env) Retry(ctx context.Context, deadline time.Time, interval time.Duration) bool {
	return e.Now().Before(deadline) && e.Sleep(ctx, interval) == nil
}
