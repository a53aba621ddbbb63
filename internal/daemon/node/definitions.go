package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/daemon/server"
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
	problems []*alarm.Problem
	at       time.Time
}

func (s *definitionSurvey) latest() (problems []*alarm.Problem, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problems, time.Since(s.at) < surveyMaxAge
}

// DifferingDefinitions describes the guests whose disks differ between hosts. If ctx ends first, it returns the previous
// result, and the survey continues for the next caller.
func (n *Node) DifferingDefinitions(ctx context.Context) []*alarm.Problem {
	s := &n.survey
	if problems, fresh := s.latest(); fresh {
		return problems
	}
	select {
	case <-s.flight.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(view.New(context.Background()), surveyTimeout)
		defer cancel()
		problems, err := n.Deps().Lookup().Survey(ctx) // the check guests.definitions reports unreadable ones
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
	n *Node
}

func (e surveyingEngine) Status(ctx context.Context) api.Status {
	status := e.Engine.Status(ctx)
	changes := e.n.Deps().Local().DiskChanges()
	for _, guest := range slices.Sorted(maps.Keys(changes)) {
		about := alarm.About{Guest: guest, Detail: strings.Join(changes[guest], "; ")}
		alarm.AddProblems(&status, alarm.DisksChange.Raise(about).On(status.Host))
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	if status.Ready && !server.FromPeer(ctx) { // a host that asks all others has its own survey
		alarm.AddProblems(&status, alarm.Render(status.Host, e.n.DifferingDefinitions(ctx)...)...)
	}
	return status
}

// PruneRuns forgets the runs of guests that this host no longer has.
func (n *Node) PruneRuns() error {
	here := n.Deps().Local()
	copies, err := here.Copies(lookup.Query{Bare: true})
	if err != nil {
		return err
	}
	states := n.Registry.States()
	exists := func(uuid string) bool {
		return slices.ContainsFunc(copies, func(c lookup.Copy) bool { return c.UUID == uuid || c.UUID == "" }) || states.Remains(uuid)
	}
	return errors.Join(here.Runs.Prune(exists), states.Prune(exists))
}
