package command

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	waitrule "virtlvm/internal/base/wait"
	"virtlvm/internal/journal"
)

// How long a request waits for brief commands in all.
const (
	localPatience = 2 * time.Minute   // clients wait three for the acceptance
	peerPatience  = waitrule.Patience // its origin must get an answer within acceptTimeout
)

// isBrief reports whether the commands of a type usually end within seconds, so that it is worth waiting for one.
func (m *Manager) isBrief(kind string) bool {
	declared, ok := m.Kinds[kind].(Briefer)
	return ok && declared.IsBrief()
}

// admission plans a command and journals it. It returns the targets if it has got as far as the journal.
type admission func() (targets []Target, err error)

// admitAfterBrief repeats an admission that a brief command of this host has refused, once that has ended. The new plan then
// builds on its result. It waits by the rule of package wait, but for no longer than limit in all. A backfill may give way at once.
func (m *Manager) admitAfterBrief(ctx context.Context, kind string, limit time.Duration, admit admission) error {
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	hasMissedHolder := false
	for {
		targets, err := admit()
		if len(targets) == 0 || api.KindOf(err) != api.KindInUse {
			return err
		}

		holder, found := m.holderOf(ctx, kind, targets)
		if found && !m.outlast(waiting, holder) && !m.interruptBackfill(waiting, m.command(holder), kind, targets) {
			return cmp.Or(m.command(holder).backfillRefusal(), err)
		}
		if !found && hasMissedHolder { // not one that has just ended, but one that another host executes
			return err
		}
		hasMissedHolder = !found
		view.Refresh(ctx)
	}
}

// holderOf returns a command that this host executes with one of the targets, and that excludes a command of a type.
func (m *Manager) holderOf(ctx context.Context, kind string, targets []Target) (holder journal.Entry, found bool) {
	for _, e := range m.executing(ctx) {
		excludes := func(held Target) bool {
			isShared := func(t Target) bool { return (t.Shared && held.Shared) || e.Admits(kind, t) }
			return slices.ContainsFunc(targets, func(t Target) bool { return t.Volume == held.Volume && !isShared(t) })
		}
		if slices.ContainsFunc(m.command(e).Targets, excludes) {
			return e, true
		}
	}
	return journal.Entry{}, false
}

// outlast waits for the end of a brief command, and reports whether it has come.
func (m *Manager) outlast(ctx context.Context, holder journal.Entry) bool {
	if !m.isBrief(holder.Kind) || lost(holder.State) {
		return false
	}

	defer api.WaitingFor(ctx, "the end of another command")()
	ctx, cancel := context.WithTimeout(ctx, waitrule.Patience)
	defer cancel()
	m.AwaitEnd(ctx, holder.ID)

	now, err := m.Journal.Entry(ctx, holder.ID)
	return err == nil && ctx.Err() == nil && now.State.Final()
}
