package daemon

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/engine/message"
)

const (
	surveyMaxAge  = 2 * time.Second // any user can ask for the status, and must not keep the peers busy
	surveyTimeout = 30 * time.Second
	statusWait    = 3 * time.Second
)

// definitionSurvey compares the definitions of all hosts on demand.
type definitionSurvey struct {
	flight singleflight.Group

	mu       sync.Mutex
	problems []string
	at       time.Time
}

func (s *definitionSurvey) latest() (problems []string, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problems, time.Since(s.at) < surveyMaxAge
}

// differingDefinitions describes the guests whose disks differ between hosts. If ctx ends first, it returns the previous
// result, and the survey continues for the next caller.
func (d *Daemon) differingDefinitions(ctx context.Context) []string {
	s := &d.survey
	if problems, fresh := s.latest(); fresh || d.registry == nil { // without a registry, no daemon runs
		return problems
	}
	select {
	case <-s.flight.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(view.New(context.Background()), surveyTimeout)
		defer cancel()
		problems, err := d.kindDeps(d.jobs).Lookup().Survey(ctx) // the check guests.definitions reports unreadable ones
		s.mu.Lock()
		defer s.mu.Unlock()
		s.problems, s.at = problems, time.Now()
		return nil, err
	}):
	case <-ctx.Done():
	}
	problems, _ := s.latest()
	return problems
}

// surveyingEngine adds the differing definitions to the status.
type surveyingEngine struct {
	server.Engine
	d *Daemon
}

// Status implements server.Engine.
func (e surveyingEngine) Status(ctx context.Context) api.Status {
	status := e.Engine.Status(ctx)
	changes := e.d.kindDeps(e.d.jobs).Local().DiskChanges()
	for _, guest := range slices.Sorted(maps.Keys(changes)) {
		status.Problems = append(status.Problems, fmt.Sprintf("the disks of guest %s change at its next start: %s; align them with 'virtlvm guest attach' or 'virtlvm guest detach'",
			message.Quote(guest), strings.Join(changes[guest], "; ")))
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	if status.Ready && !server.FromPeer(ctx) { // a host that asks all others has its own survey
		status.Problems = append(status.Problems, e.d.differingDefinitions(ctx)...)
	}
	return status
}

func (d *Daemon) pruneRuns() error {
	here := d.kindDeps(d.jobs).Local()
	copies, err := here.Copies(lookup.Query{})
	if err != nil {
		return err
	}
	return here.Runs.Prune(func(uuid string) bool {
		return slices.ContainsFunc(copies, func(c lookup.Copy) bool { return c.UUID == uuid || c.UUID == "" })
	})
}
