package autobackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

const (
	topicSpace = "backup space"
	// SpacePause is the time between two measurements for the alarm and the metrics. Each reads all manifests.
	SpacePause = 30 * time.Minute
	// freshFor is the time for which a measurement answers queries.
	freshFor = time.Minute
	// A query waits for a measurement for queryTimeout, and a pass for passTimeout.
	queryTimeout = 10 * time.Second
	passTimeout  = 2 * time.Minute
	// recentRuns is the number of a guest's backups from which its next one is estimated.
	recentRuns = 7
)

// Space measures the directories of the policies. Each host does so for itself, so nothing is stored.
type Space struct {
	Now    func() time.Time
	Health *health.Board
	Store  policy.Store
	// Measure is backups.Place.Measure.
	Measure func(context.Context, backups.Place, policy.Document) (api.DirectorySpace, []api.Backup, error)

	mu       sync.Mutex
	measured map[string]measurement // by directory
	last     []api.BackupSpace
}

// measurement is what a directory had at one time.
type measurement struct {
	at      time.Time
	space   api.DirectorySpace
	backups []api.Backup // by guest, oldest first
	failure error        // of a later attempt
}

// Pass keeps the alarm and the metrics up to date.
func (s *Space) Pass(ctx context.Context) {
	ctx, cancel := context.WithTimeout(view.New(ctx), passTimeout)
	defer cancel()
	stored, err := s.Store.ReadIfListed(ctx)
	if err != nil {
		tolerate.Log(ctx, "measure the backup directories", err) // the scheduler raises an alarm
		return
	}
	s.publish(s.survey(ctx, stored))
}

// Query answers api.RouteBackupSpace.
func (s *Space) Query(ctx context.Context) ([]api.BackupSpace, error) {
	stored, err := s.Store.Read(view.Ensure(ctx))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	found := s.survey(ctx, stored)
	if ctx.Err() == nil { // a directory that is too large for a query is still measured by the passes
		s.publish(found)
	}
	return found.dirs, nil
}

// Last returns the latest result of a pass or a query. It must not be modified.
func (s *Space) Last() []api.BackupSpace {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// survey is the space of all directories.
type survey struct {
	measured map[string]measurement // by directory
	dirs     []api.BackupSpace
	problems []*alarm.Problem
}

func (s *Space) survey(ctx context.Context, stored policy.Document) survey {
	mounts := map[string]string{}
	for _, p := range stored.Policies {
		mounts[p.Dir] = cmp.Or(mounts[p.Dir], p.Mount)
	}
	dirs := slices.Sorted(maps.Keys(mounts))
	found := env.Map(dirs, func(dir string) measurement {
		return s.measure(ctx, backups.Place{Dir: dir, Mount: mounts[dir]}, stored)
	})

	all := []api.BackupSpace{}
	measured := map[string]measurement{}
	nextRuns := map[string]int64{} // by mount
	for i, dir := range dirs {
		measured[dir] = found[i]
		all = append(all, found[i].describe(dir, stored))
		for _, p := range all[i].Policies {
			nextRuns[mounts[dir]] += p.NextRun
		}
	}
	var problems []*alarm.Problem
	for i := range all {
		next := nextRuns[mounts[all[i].Dir]]
		all[i].Low = all[i].Size > 0 && all[i].Free < api.RunsAhead*next
		if all[i].Low {
			detail := fmt.Sprintf("%s are free, and each run adds about %s", api.FormatSize(all[i].Free), api.FormatSize(next))
			problems = append(problems, alarm.BackupSpace.Raise(alarm.About{Name: all[i].Dir, Detail: detail}))
		}
	}
	return survey{measured: measured, dirs: all, problems: problems}
}

func (s *Space) publish(found survey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measured = found.measured
	s.last = found.dirs
	s.Health.Set(topicSpace, found.problems...)
}

// measure keeps the previous figures of a directory that it cannot read, so that an outage ends no alarm.
func (s *Space) measure(ctx context.Context, place backups.Place, stored policy.Document) measurement {
	s.mu.Lock()
	previous := s.measured[place.Dir]
	s.mu.Unlock()
	if s.Now().Sub(previous.at).Abs() < freshFor {
		return previous
	}
	space, listed, err := s.Measure(ctx, place, stored)
	if err != nil {
		previous.failure = err
		return previous
	}
	return measurement{at: s.Now().UTC(), space: space, backups: listed}
}

func (m measurement) describe(dir string, stored policy.Document) api.BackupSpace {
	space := api.BackupSpace{DirectorySpace: m.space, Measured: m.at, Policies: []api.PolicySpace{}, Guests: api.SpaceByGuest(m.backups)}
	space.Dir = dir
	if m.failure != nil {
		space.Problem = api.OneLine(m.failure.Error())
	}
	for _, guest := range space.Guests {
		space.Used += guest.Used
	}
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		if stored.Policies[name].Dir == dir {
			space.Policies = append(space.Policies, m.partOf(stored.Policies[name], stored))
		}
	}
	return space
}

func (m measurement) partOf(p api.BackupPolicy, stored policy.Document) api.PolicySpace {
	part := api.PolicySpace{Policy: p.Name}
	sizes := map[string][]int64{} // by UUID
	for _, b := range m.backups {
		sizes[b.UUID] = append(sizes[b.UUID], b.Size)
		if b.Policy == p.Name {
			part.Used += b.Used()
		}
	}
	for uuid, history := range sizes {
		if _, isSelected := stored.Guests[uuid].Runs[p.Name]; isSelected && p.Schedule != api.Never {
			part.NextRun += nextBackup(history)
		}
	}
	return part
}

// nextBackup estimates the size of a guest's next backup from those of its present ones, oldest first. The oldest is full, and says
// little about the next: if there is no other, a tenth of the data is taken to change.
func nextBackup(sizes []int64) int64 {
	recent := sizes[max(1, len(sizes)-recentRuns):]
	if len(recent) == 0 {
		return sizes[0] / 10
	}
	var total int64
	for _, size := range recent {
		total += size
	}
	return total / int64(len(recent))
}
