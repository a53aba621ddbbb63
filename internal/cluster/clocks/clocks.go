// Package clocks keeps a wrong clock from deleting anything early. Whatever expires by its age asks the Guard how much time has
// certainly passed.
//
// The time is certain if another host agrees with it, and none disagrees. A host that nobody answers counts only the time that its
// monotonic clock has seen pass: neither a jump ahead, nor the time for which it was off.
package clocks

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/peer/hosts"
)

const (
	// MaxOffset is far more than time synchronization leaves, and less than what confuses schedules and notifications.
	MaxOffset = 30 * time.Second
	// askTimeout limits the wait for another host's clock.
	askTimeout = 5 * time.Second
	// storeEvery is the most that a reboot adds to the gap in which the host was off.
	storeEvery = time.Hour
	// maxGaps bounds the file. Beyond it, the oldest gaps become one.
	maxGaps = 100
)

// Guard judges the clock of this host.
type Guard struct {
	Host     string
	BootID   string
	StateDir string
	Now      func() time.Time
	Uptime   func() time.Duration
	// Offsets is Peers.Offsets.
	Offsets func(context.Context) hosts.Answers[time.Duration]
}

// Reading is the time, as far as it is certain.
type Reading struct {
	Now  time.Time
	gaps []gap
}

// gap is a period that the clock has skipped.
type gap struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// Since returns the time that has certainly passed since an event.
func (r Reading) Since(event time.Time) time.Duration {
	passed := r.Now.Sub(event)
	for _, g := range r.gaps {
		if !g.To.After(event) {
			continue
		}
		if g.From.Before(event) {
			g.From = event
		}
		passed -= g.To.Sub(g.From)
	}
	return passed
}

// Reached reports whether the whole period between two times has certainly passed.
func (r Reading) Reached(began, ends time.Time) bool { return r.Since(began) >= ends.Sub(began) }

// Read fails while the clock of another host differs.
func (g Guard) Read(ctx context.Context) (Reading, error) {
	before := g.observe(ctx)
	offsets := g.Offsets(ctx)
	for _, offset := range offsets {
		if offset.Value.Abs() > MaxOffset {
			return Reading{}, api.Errorf(api.KindUnknown, "the clocks of %s and %s differ by about %s, so nothing expires; "+
				"enable time synchronization on all hosts, and check it with %s",
				g.Host, offset.Host, offset.Value.Abs().Round(time.Second), api.Advise("virtlvm host list"))
		}
	}
	if len(offsets) > 0 && len(before.Gaps) > 0 {
		before.Gaps = nil
		g.store(ctx, before)
	}
	// This is the time from before the others were asked, so they have also seen any jump that led to it.
	return Reading{Now: before.At, gaps: before.Gaps}, nil
}

// Latest returns the time by the clock that is furthest ahead. A period that begins then does not end early when a clock that
// was behind is corrected.
func (g Guard) Latest(ctx context.Context) time.Time {
	g.Observe(ctx)
	var ahead time.Duration
	for _, offset := range g.Offsets(ctx) {
		ahead = max(ahead, offset.Value)
	}
	return g.Now().Add(ahead).UTC()
}

// Observe compares the clock with the monotonic one. It must be called regularly, because the time between the last call and a
// reboot becomes a gap.
func (g Guard) Observe(ctx context.Context) { g.observe(ctx) }

// history is the content of model.FileClock.
type history struct {
	Version int           `json:"version"`
	At      time.Time     `json:"at"`
	Boot    string        `json:"boot"`
	Uptime  time.Duration `json:"uptime"` // nanoseconds
	Gaps    []gap         `json:"gaps,omitempty"`
}

func (g Guard) file() jsondoc.File[history] {
	return jsondoc.File[history]{Path: model.FileClock.Path(g.StateDir), Version: model.FileClock.Version}
}

// store tolerates a failure: the next observation finds the same gaps, or longer ones.
func (g Guard) store(ctx context.Context, h history) {
	tolerate.Log(ctx, "store the reading of the clock", g.file().Write(h))
}

// observe returns the history up to now. Without a stored one, all earlier time is a gap.
func (g Guard) observe(ctx context.Context) history {
	last, found, err := g.file().Read()
	tolerate.Log(ctx, "read the last reading of the clock", err)
	now := history{Version: model.FileClock.Version, At: g.Now().UTC().Round(0), Boot: g.BootID, Uptime: g.Uptime()}
	if !found {
		now.Gaps = []gap{{To: now.At}}
		g.store(ctx, now)
		return now
	}

	isSameBoot := last.Boot == now.Boot
	lived := now.Uptime
	if isSameBoot {
		lived -= last.Uptime
	}
	jump := now.At.Sub(last.At.Add(lived))
	now.Gaps = afterJump(last.Gaps, now.At, jump)
	isNews := !isSameBoot || jump.Abs() > MaxOffset
	if isNews || lived > storeEvery {
		g.store(ctx, now)
	}
	return now
}

// afterJump returns the gaps once the clock has jumped to a time. A jump back takes back the gaps that now lie ahead.
func afterJump(gaps []gap, to time.Time, jump time.Duration) []gap {
	var all []gap
	for _, g := range gaps {
		if g.To.After(to) {
			g.To = to
		}
		if g.From.Before(g.To) {
			all = append(all, g)
		}
	}
	if jump > MaxOffset {
		all = append(all, gap{From: to.Add(-jump), To: to})
	}
	if len(all) > maxGaps {
		all[1].From = all[0].From
		all = all[1:]
	}
	return all
}

// Peers reads the clocks of the other hosts.
type Peers struct {
	Host    string
	Cluster hosts.Lister
	Caller  api.Caller
	Now     func() time.Time
}

// Offsets returns the least by which the clock of each host that answers is ahead of this host's, or behind it.
func (p Peers) Offsets(ctx context.Context) hosts.Answers[time.Duration] {
	group := hosts.Others(ctx, p.Cluster, p.Host).Within(askTimeout)
	offsets, missing := hosts.Each(ctx, group, func(ctx context.Context, host string) (time.Duration, error) {
		asked := p.Now()
		hello, err := api.CallHello.Do(ctx, p.Caller, host, api.None{})
		if hello.Now.Before(asked) {
			return hello.Now.Sub(asked), err
		}
		return max(0, hello.Now.Sub(p.Now())), err
	})
	missing.Except(hosts.Down).Log(ctx, "read the clock of a host")
	return offsets
}
