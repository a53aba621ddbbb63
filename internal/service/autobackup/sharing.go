package autobackup

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/env"
)

const (
	// proofAge is the age from which a proof that has succeeded is repeated.
	proofAge = interval / 2
	// firstProofTimeout limits the proof that a pass or a query waits for.
	firstProofTimeout = 5 * time.Second
)

// Sharing keeps checking that all hosts share the directories of the policies, and those of their remotes. Each host does so
// for itself, so nothing is stored.
type Sharing struct {
	Now func() time.Time
	// Prove is backups.Place.Prove, and RemotePlaces backups.RemotePlaces.
	Prove        func(context.Context, backups.Place) map[string]error
	RemotePlaces func(context.Context, api.BackupPolicy) []backups.Place

	mu     sync.Mutex
	proofs map[backups.Place]proof
}

// proof is what is known about a place.
type proof struct {
	at       time.Time
	problems map[string]flaw // by host
	renewing bool
}

// flaw is why a proof has failed. It is zero if none has.
type flaw struct {
	text string
	// isFull means that the place had no room for the proof, which says nothing about who shares it.
	isFull bool
}

// unshared is what is wrong with the places of a policy.
type unshared struct{ dir, remote flaw }

// places returns those of a policy that has a schedule.
func (s *Sharing) places(ctx context.Context, p api.BackupPolicy) []backups.Place {
	if p.Schedule == api.Never {
		return nil
	}
	return append([]backups.Place{{Dir: p.Dir, Mount: p.Mount}}, s.RemotePlaces(ctx, p)...)
}

// findings returns the problems by policy. It waits only for the places that it has never tried.
func (s *Sharing) findings(ctx context.Context, d policy.Document) map[string]unshared {
	policies := slices.Sorted(maps.Keys(d.Policies))
	found := env.Map(policies, func(name string) (u unshared) {
		for _, place := range s.places(ctx, d.Policies[name]) {
			switch problem := s.problem(ctx, place); {
			case problem.text == "":
			case place.OfRemote:
				u.remote = problem
			default:
				u.dir = problem
			}
		}
		return u
	})
	all := map[string]unshared{}
	for i, name := range policies {
		all[name] = found[i]
	}
	return all
}

func (s *Sharing) problem(ctx context.Context, place backups.Place) flaw {
	s.mu.Lock()
	known, isKnown := s.proofs[place]
	s.mu.Unlock()
	if !isKnown {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), firstProofTimeout)
		defer cancel()
		known, _ = s.prove(ctx, place)
	}
	if len(known.problems) == 0 {
		return flaw{}
	}
	return known.problems[slices.Min(slices.Collect(maps.Keys(known.problems)))]
}

// due returns the places whose proofs the caller must renew, and forgets those that no policy has any more.
func (s *Sharing) due(ctx context.Context, d policy.Document) (due []backups.Place) {
	var used []backups.Place
	for _, p := range d.Policies {
		used = append(used, s.places(ctx, p)...)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for place, known := range s.proofs {
		isCurrent := len(known.problems) == 0 && s.Now().Sub(known.at).Abs() < proofAge
		switch {
		case !slices.Contains(used, place):
			delete(s.proofs, place)
		case !isCurrent && !known.renewing:
			known.renewing = true
			s.proofs[place] = known
			due = append(due, place)
		}
	}
	return due
}

// prove tries a place, and reports whether that has changed its problems. A host that cannot tell keeps the one that it had.
func (s *Sharing) prove(ctx context.Context, place backups.Place) (_ proof, changed bool) {
	answers := s.Prove(ctx, place)

	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.proofs[place]
	now := proof{at: s.Now(), problems: map[string]flaw{}}
	for host, err := range answers {
		if api.KindOf(err) == api.KindBadRequest {
			now.problems[host] = flaw{text: err.Error(), isFull: hostfile.IsFull(err)}
		} else if earlier, found := before.problems[host]; found {
			now.problems[host] = earlier
		}
	}
	if s.proofs == nil {
		s.proofs = map[backups.Place]proof{}
	}
	s.proofs[place] = now
	return now, !maps.Equal(before.problems, now.problems)
}

// renewProofs repeats the proofs in the background, because a share can hang.
func (s *Scheduler) renewProofs(ctx context.Context, d policy.Document) {
	for _, place := range s.Sharing.due(ctx, d) {
		s.workers.Go(func() {
			if _, changed := s.Sharing.prove(ctx, place); changed {
				s.wake.Set()
			}
		})
	}
}

// markUnshared fails the guests of the policies with a finding. Any other problem that they have remains.
func markUnshared(all []api.BackupStatus, findings map[string]unshared) []api.BackupStatus {
	for i := range all {
		status := &all[i]
		found := findings[status.Policy]
		if found.dir.text != "" && status.Problem == "" {
			status.State = api.BackupFailed
			status.Problem = found.dir.text
		}
		if found.remote.text != "" && status.Copy != nil && status.Copy.Problem == "" {
			status.Copy.State = api.CopyFailed
			status.Copy.Problem = found.remote.text
		}
	}
	return all
}

// alarms returns those that concern a policy as a whole.
func (u unshared) alarms(policy string) (all []*alarm.Problem) {
	if u.dir.text != "" && !u.dir.isFull {
		all = append(all, alarm.BackupUnshared.Raise(alarm.About{Name: policy, Detail: u.dir.text}))
	}
	if u.remote.text != "" && !u.remote.isFull {
		all = append(all, alarm.CopyUnshared.Raise(alarm.About{Name: policy, Detail: u.remote.text}))
	}
	return all
}

// whenFull returns the alarms that a guest has because a place of its policy is full.
func (u unshared) whenFull(g api.BackupStatus) (all []*alarm.Problem) {
	if u.dir.isFull {
		all = append(all, alarm.BackupDirectory.Raise(alarm.About{Name: g.Policy, Objects: []string{g.Guest}, Detail: u.dir.text}))
	}
	if u.remote.isFull {
		all = append(all, alarm.CopyFailed.Raise(alarm.About{Name: g.Policy, Objects: []string{g.Guest}, Detail: u.remote.text}))
	}
	return all
}
