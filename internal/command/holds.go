package command

import (
	"context"
	"slices"
	"strconv"
	"strings"

	background "virtlvm/internal/base/task"

	"virtlvm/internal/api"
)

// Holds are the volumes that commands hold on this host.
type Holds interface {
	// Holding names the commands that hold any, by their keys.
	Holding() []string
	// ReleaseHolds ends what a command holds. An error of kind unknown: its backend may still run.
	ReleaseHolds(ctx context.Context, key string) error
}

// watchHolds gives back from time to time what is held for nobody.
func (m *Manager) watchHolds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.After(m.Interval):
		}
		background.Do(ctx, func() { m.giveBack(ctx) })
	}
}

// giveBack ends what is held for commands that no kind will finish any more: it is Finish that gives
// back the rest.
func (m *Manager) giveBack(ctx context.Context) {
	for _, key := range m.Holds.Holding() {
		m.giveBackOf(ctx, key)
	}
}

func (m *Manager) giveBackOf(ctx context.Context, key string) {
	leave, alone := m.enter(key)
	if !alone {
		return
	}
	defer leave()
	if !m.abandoned(ctx, key) {
		return
	}
	switch err := m.Holds.ReleaseHolds(ctx, key); {
	case err == nil:
		m.Log.Info("released the holds of an orphaned command", "command", key)
	case api.KindOf(err) != api.KindUnknown && ctx.Err() == nil:
		m.Log.Warn("cannot release the holds of an orphaned command; will retry", "command", key, "err", err)
	}
}

// abandoned reports whether somebody else has said how a command has ended, or its row was lost with
// the journal. Where its origin has asked for it since, it cannot be planned as a rule as long as it
// holds its volumes; without them it is as after a reboot.
func (m *Manager) abandoned(ctx context.Context, key string) bool {
	origin, sequence, ok := ParseKey(key)
	if !ok {
		return false
	}
	e, found, err := m.Journal.EntryOf(ctx, origin, sequence)
	if err != nil {
		return false
	}
	return !found || !e.Planned || e.State.Final()
}

// enter takes the turn of a command: what it holds is not given back while its kind is at it. alone
// is false where somebody else has the turn.
func (m *Manager) enter(key string) (leave func(), alone bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entered[key] {
		return nil, false
	}
	m.entered[key] = true
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.entered, key)
	}, true
}

// Adopt lets the caller act for a command of any host until leave, and hold volumes under its key. alone is false while
// this host executes the command with its locks.
func (m *Manager) Adopt(ctx context.Context, key string) (leave func(), alone bool) {
	if leave, alone = m.enter(key); !alone || !slices.Contains(m.Holds.Holding(), key) {
		return leave, alone
	}
	origin, sequence, _ := ParseKey(key)
	e, found, err := m.Journal.EntryOf(ctx, origin, sequence)
	isRunningHere := found && e.Executor == m.Host && !e.State.Final()
	if err != nil || isRunningHere {
		leave()
		return nil, false
	}
	return leave, true
}

// ParseKey takes Command.Key apart.
func ParseKey(key string) (origin string, sequence int64, ok bool) {
	dash := strings.LastIndexByte(key, '-')
	if dash < 0 {
		return "", 0, false
	}
	sequence, err := strconv.ParseInt(key[dash+1:], 10, 64)
	return key[:dash], sequence, err == nil
}
