package autobackup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record/registration"
)

const noticeTimeout = 10 * time.Second

// spread is a hash on which all hosts agree.
func spread(values ...any) []byte {
	sum := sha256.Sum256(fmt.Appendln(nil, values...))
	return sum[:]
}

// dispatch starts those of the ready runs that belong to this host, as far as it has room for them.
func (s *Scheduler) dispatch(ctx context.Context, ready []policy.Run, cluster func() (api.ClusterGuests, error)) error {
	s.mu.Lock()
	maps.DeleteFunc(s.assigned, func(uuid string, _ bool) bool {
		return !slices.ContainsFunc(ready, func(r policy.Run) bool { return r.UUID == uuid })
	})
	s.mu.Unlock()
	for _, r := range ready { // what an earlier daemon has submitted counts towards the limit
		if _, found, _ := s.Commands.Submitted(ctx, keyOf(r, r.Kind)); found { //nolint:errcheck // a repeated submission has the same key
			s.start(ctx, r, nil)
		}
	}
	hosts := map[string]error{s.Host: nil} // the answers to an empty notice
	for _, r := range ready {
		if !s.hasRoom(r) {
			continue
		}
		all, err := cluster()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all.Guests, func(g api.ClusterGuest) bool { return g.UUID == r.UUID })
		if i >= 0 {
			if mine, obstacle := s.claim(ctx, r, all.Guests[i], hosts); mine {
				s.start(ctx, r, obstacle)
			}
		} else if r.Remote() && s.uploads(ctx, r, api.ClusterGuest{}, hosts) { // its only host is down
			s.start(ctx, r, nil)
		}
	}
	return nil
}

func (s *Scheduler) hasRoom(r policy.Run) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	running := 0
	for _, a := range s.attempts {
		if a.result == nil && a.run.Remote() == r.Remote() {
			running++
		}
	}
	_, busy := s.attempts[laneOf(r)]
	return !busy && running < r.Policy.Parallel
}

// claim decides whether this host makes an attempt. With an obstacle, the attempt only records that.
func (s *Scheduler) claim(ctx context.Context, r policy.Run, g api.ClusterGuest, hosts map[string]error) (mine bool, obstacle error) {
	unable := func(host string) error {
		if _, asked := hosts[host]; !asked {
			hosts[host] = s.notify(ctx, host, policy.Notice{})
		}
		return hosts[host]
	}
	s.mu.Lock()
	assigned := s.assigned[r.UUID]
	s.mu.Unlock()
	switch {
	case g.Host == s.Host:
		return true, nil
	case r.Remote():
		return s.uploads(ctx, r, g, hosts), nil
	case g.Host != "": // if that host does not answer, the backup becomes overdue
		return false, unable(g.Host)
	case g.HA != nil && g.Wanted == "running" && g.HA.State != string(registration.Failed):
		return false, nil // its locks would delay the restart
	case assigned:
		return true, nil
	}
	// One of the hosts of a stopped guest is responsible, and another one after each failure.
	able := slices.DeleteFunc(slices.Clone(g.DefinedOn), func(host string) bool { return unable(host) != nil })
	slices.SortFunc(able, func(a, b string) int { return bytes.Compare(spread(r.UUID, a), spread(r.UUID, b)) })
	if len(able) > 0 && able[r.Failures%len(able)] != s.Host {
		return false, nil
	}
	host, err := s.Lookup.Place(ctx, r.Guest)
	if host != "" {
		notified := s.notify(ctx, host, policy.Notice{Guest: r.UUID})
		err = cmp.Or(unable(host), notified)
	}
	return host == "" || err != nil, err
}

// uploads decides whether this host does the remote work for a guest that does not run here. That needs no lock of the guest,
// so any host can, if the guest's own does not answer.
func (s *Scheduler) uploads(ctx context.Context, r policy.Run, g api.ClusterGuest, answers map[string]error) bool {
	unable := func(host string) bool {
		key := "uploads on " + host
		if _, asked := answers[key]; !asked && host != s.Host {
			limited, cancel := context.WithTimeout(ctx, noticeTimeout)
			defer cancel()
			answers[key] = api.CallHello.Send(limited, s.Lookup.Peers, host, api.None{})
		}
		return answers[key] != nil
	}
	if g.Host != "" && !unable(g.Host) {
		return false
	}
	live, _, err := s.Lookup.Cluster.Membership(ctx)
	tolerate.Log(ctx, "list the hosts", err) // two uploads wait for each other
	for _, hosts := range [][]string{g.DefinedOn, live} {
		able := slices.DeleteFunc(slices.Clone(hosts), unable)
		slices.SortFunc(able, func(a, b string) int { return bytes.Compare(spread(r.UUID, a), spread(r.UUID, b)) })
		if len(able) > 0 {
			return able[r.Failures%len(able)] == s.Host
		}
	}
	return true
}

func (s *Scheduler) notify(ctx context.Context, host string, n policy.Notice) error {
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	return policy.CallNotice.Send(ctx, s.Lookup.Peers, host, n)
}

// start makes an attempt in the background, unless its lane has one.
func (s *Scheduler) start(ctx context.Context, r policy.Run, obstacle error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, busy := s.attempts[laneOf(r)]; busy {
		return
	}
	s.attempts[laneOf(r)] = attempt{run: r}
	s.workers.Go(func() {
		var result policy.Result
		if obstacle == nil {
			result, obstacle = s.execute(ctx, r)
		}
		if obstacle != nil {
			result = policy.Result{At: s.Now().UTC(), Error: obstacle.Error(), Interrupted: errors.Is(obstacle, errInterrupted)}
			if !result.Interrupted && s.CheckDirectory(ctx, r.Policy) != nil {
				result.Cause = policy.CauseDirectory
			}
		}
		if ctx.Err() != nil {
			return // the commands continue
		}
		s.logFailure(r, result)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.attempts[laneOf(r)] = attempt{r, &result}
		if !r.Remote() {
			delete(s.assigned, r.UUID)
		}
		s.wake.Set()
	})
}

// logFailure records an attempt that has failed. Its commands have no entries, because no person has submitted them.
func (s *Scheduler) logFailure(r policy.Run, result policy.Result) {
	failure := cmp.Or(result.Error, result.Flaw)
	if failure == "" || result.Interrupted {
		return
	}
	s.Health.Record(api.LogEntry{
		Type: api.LogBackupFailed, Event: true, Object: r.Guest, Guests: []string{r.Guest}, UUIDs: map[string]string{r.Guest: r.UUID},
		Detail: fmt.Sprintf("%s of %s for the policy %s has failed: %s", r.Kind, r.Guest, r.Policy.Name, failure),
	})
}
