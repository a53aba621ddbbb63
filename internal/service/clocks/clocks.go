// Package clocks sets the clock of a guest that has fallen behind while its CPUs stood still: in a pause, while it was saved, or
// in a migration. It follows libvirt's events, so it also covers virsh, and no resume waits for it.
package clocks

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/base/tolerate"
)

const (
	// Pause is the time between two passes.
	Pause = 3 * time.Second
	// attempts outlast the thaw after a snapshot, and the reconnection of the agent after a restore.
	attempts = 3
	// tolerance is the lag that is left to the guest's own time service, which mends it without a step.
	tolerance = 2 * time.Second
	// parallel keeps agents that hang from occupying all of libvirt's workers.
	parallel = 2
)

// Agents reads and sets the clocks of the guests on this host.
type Agents interface {
	GuestTime(ctx context.Context, uuid string) (time.Time, error)
	SetGuestTime(ctx context.Context, uuid string) error
}

// Setter keeps the guests that have resumed until it has looked at their clocks.
type Setter struct {
	Agents Agents
	// HasAgent reports whether a guest runs, with an agent that is connected. It does not ask libvirt.
	HasAgent func(uuid string) bool
	Now      func() time.Time

	mu        sync.Mutex
	remaining map[string]int // attempts, by the UUID of the guest
}

// Resumed notes that the CPUs of a guest have started. It never blocks.
func (s *Setter) Resumed(uuid string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.remaining == nil {
		s.remaining = map[string]int{}
	}
	s.remaining[uuid] = attempts
}

// Pass makes one attempt for each noted guest.
func (s *Setter) Pass(ctx context.Context) {
	var guests errgroup.Group
	guests.SetLimit(parallel)
	for uuid, remaining := range s.take() {
		guests.Go(func() error {
			if !s.settle(ctx, uuid) {
				s.putBack(uuid, remaining-1)
			}
			return nil
		})
	}
	tolerate.Log(ctx, "set the clocks of guests", guests.Wait())
}

func (s *Setter) take() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.remaining
	s.remaining = map[string]int{}
	return taken
}

func (s *Setter) putBack(uuid string, remaining int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if remaining > s.remaining[uuid] { // it may have resumed again
		s.remaining[uuid] = remaining
	}
}

// settle reports whether the clock of a guest needs no further attempt. It never sets a clock back, because no pause puts one ahead.
func (s *Setter) settle(ctx context.Context, uuid string) bool {
	if !s.HasAgent(uuid) {
		return false
	}
	asked := s.Now() // a slow answer must not count as a lag
	shown, err := s.Agents.GuestTime(ctx, uuid)
	if err != nil {
		tolerate.Log(ctx, "read the clock of guest "+uuid, err)
		return false
	}
	if asked.Sub(shown) <= tolerance {
		return true
	}
	err = s.Agents.SetGuestTime(ctx, uuid)
	tolerate.Log(ctx, "set the clock of guest "+uuid, err)
	return err == nil
}
