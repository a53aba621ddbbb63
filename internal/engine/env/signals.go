package env

import (
	"context"
	"sync/atomic"

	"virtlvm/internal/api"
)

// Flag is a boolean that can be awaited. Its capacity must be 1.
type Flag chan struct{}

// Set raises the flag without blocking.
func (f Flag) Set() {
	select {
	case f <- struct{}{}:
	default:
	}
}

// Clear lowers the flag and reports whether it was raised.
func (f Flag) Clear() bool {
	select {
	case <-f:
		return true
	default:
		return false
	}
}

// Signals connects the components with the reconciliation loop.
type Signals struct {
	Kicked Flag // a pass is requested
	Urgent Flag // a migration is waiting for that pass
	// ShuttingDown is set once the host shuts down. libvirt has exited by then and calls no more hooks.
	ShuttingDown atomic.Bool

	ready chan struct{}
}

// NewSignals returns the signals of an engine that is not ready yet.
func NewSignals() *Signals {
	return &Signals{Kicked: make(Flag, 1), Urgent: make(Flag, 1), ready: make(chan struct{})}
}

// Kick requests a reconciliation pass. It never blocks.
func (s *Signals) Kick() { s.Kicked.Set() }

// SetReady announces the end of the first pass.
func (s *Signals) SetReady() { close(s.ready) }

// Ready reports whether the first pass has finished.
func (s *Signals) Ready() bool {
	select {
	case <-s.ready:
		return true
	default:
		return false
	}
}

// AwaitReady waits for the first pass.
func (s *Signals) AwaitReady(ctx context.Context) error {
	defer api.WaitingFor(ctx, "the initial scan of this host")()
	select {
	case <-s.ready:
	case <-ctx.Done():
	}
	if s.Ready() {
		return nil
	}
	return api.Errorf(api.KindUnknown, "virtlvmd has not finished its initial scan of this host; see %s and try again",
		api.Advise("virtlvm status"))
}
