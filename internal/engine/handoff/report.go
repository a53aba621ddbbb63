package handoff

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/message"
)

// Handoff reports the current and the previous migration of a guest from both hosts.
func (hs *History) Handoff(ctx context.Context, guest string) (api.GuestHandoff, error) {
	attempts, err := hs.attempts(ctx, guest)
	if err != nil {
		return api.GuestHandoff{}, err
	}
	if len(attempts) == 0 {
		return api.GuestHandoff{}, api.NewError(api.KindNotFound, "no live migration of guest "+message.Quote(guest)+" is recorded on this host; run this command on the source or destination host")
	}
	newest := attempts[len(attempts)-1]
	answer := api.GuestHandoff{Guest: newest.Guest, UUID: newest.UUID, Migrations: []api.Migration{}}
	there := map[string]api.HandoffAnswer{}
	failed := map[string]error{}
	for _, s := range slices.Backward(attempts) {
		if s.UUID != newest.UUID { // an earlier guest of the same name
			continue
		}
		if _, asked := there[s.Peer]; !asked && failed[s.Peer] == nil {
			there[s.Peer], failed[s.Peer] = hs.askHandoff(ctx, s.Peer, s.UUID)
		}
		migration := api.Migration{Attempt: s.Attempt, Source: hs.sideOf(s), Destination: otherSide(s, there[s.Peer], failed[s.Peer])}
		if s.Side == model.SideDestination {
			migration.Source, migration.Destination = migration.Destination, migration.Source
		}
		answer.Migrations = append(answer.Migrations, migration)
		if s.ended() || len(answer.Migrations) == 2 {
			break
		}
	}
	return answer, nil
}

// HandoffSides returns this host's side of the migrations with a peer.
func (hs *History) HandoffSides(ctx context.Context, peer string, q api.HandoffQuery) (api.HandoffAnswer, error) {
	return executor.PeerQuery(ctx, hs.Executor, peer, "handoff "+q.UUID, func(ctx context.Context) (api.HandoffAnswer, error) {
		attempts, err := hs.attempts(ctx, q.UUID)
		if err != nil {
			return api.HandoffAnswer{}, err
		}
		answer := api.HandoffAnswer{Now: hs.Now(), Sides: map[string]api.HandoffSide{}}
		for _, s := range attempts {
			if s.Peer == peer && s.UUID == q.UUID {
				answer.Sides[s.Attempt] = hs.sideOf(s)
			}
		}
		return answer, nil
	})
}

// attempts returns the recent records of a guest, by name or UUID, oldest first. Memory takes precedence over the
// journal.
func (hs *History) attempts(ctx context.Context, guest string) ([]*Record, error) {
	const enough = 100
	steps, err := hs.Journal.HandoffSteps(ctx, guest, enough)
	if err != nil {
		return nil, err
	}
	attempts := groupAttempts(steps)
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for _, s := range hs.open {
		if s.UUID != guest && s.Guest != guest {
			continue
		}
		now := &Record{HandoffStep: s.HandoffStep, steps: append([]model.HandoffStep{}, s.steps...)}
		if n := len(attempts); n > 0 && attempts[n-1].Attempt == s.Attempt && attempts[n-1].Side == s.Side {
			attempts = attempts[:n-1]
		}
		attempts = append(attempts, now)
	}
	return attempts, nil
}

func (hs *History) sideOf(s *Record) api.HandoffSide {
	side := api.HandoffSide{Host: hs.Host, State: api.HandoffUnseen, Steps: []api.HandoffStep{}}
	for _, t := range s.steps {
		side.Steps = append(side.Steps, api.HandoffStep{Step: string(t.Step), At: time.UnixMilli(t.AtMillis), Detail: t.Detail})
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	now := hs.open[s.UUID]
	switch {
	case s.ended():
		side.State = string(s.steps[len(s.steps)-1].Step)
	case now != nil && now.Attempt == s.Attempt && now.Side == s.Side:
		side.State = api.HandoffUnderWay
	}
	return side
}

// otherSide extracts the peer's side of a migration from its answer.
func otherSide(s *Record, answer api.HandoffAnswer, err error) api.HandoffSide {
	side, known := answer.Sides[s.Attempt]
	switch {
	case err != nil:
		return api.HandoffSide{Host: s.Peer, State: api.HandoffUnknown, Steps: []api.HandoffStep{}, Problem: api.OneLine(err.Error())}
	case !known:
		return api.HandoffSide{Host: s.Peer, State: api.HandoffUnknown, Steps: []api.HandoffStep{}, Problem: s.Peer + " has no record of this migration"}
	}
	side.Host = s.Peer
	return side
}

func (hs *History) askHandoff(ctx context.Context, peer, uuid string) (api.HandoffAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	answer, err := api.CallHandoff.Do(ctx, hs.Remote, peer, api.HandoffQuery{UUID: uuid})
	if err != nil {
		return answer, err
	}
	ahead := answer.Now.Sub(hs.Now()).Round(time.Second)
	for attempt, side := range answer.Sides {
		side.Ahead = ahead
		answer.Sides[attempt] = side
	}
	return answer, nil
}
