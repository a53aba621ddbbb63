package bulk

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/schedule"
)

// Tally is the result of a batch, by guest.
type Tally struct {
	Moved  []Move
	Failed map[string]string // reasons by Plan.Label
	// Remedies are those that the reasons may show.
	Remedies []api.Remedy
}

// Label identifies a guest among those of the plan: by its name, and also by its UUID if another has that name.
func (p Plan) Label(name, uuid string) string {
	isNamesake := func(m Move) bool { return m.Guest == name && m.UUID != uuid }
	if slices.ContainsFunc(p.Moves, isNamesake) {
		return name + " " + uuid
	}
	return name
}

// collect observes the sub-commands of a batch. With an error, it has the guests that it could observe.
func (k Batch) collect(ctx context.Context, c command.Command, p Plan) (Tally, error) {
	k.withdraw(ctx, c, p)
	report, err := k.observe(ctx, c, p)
	return k.tally(p, report), err
}

func (k Batch) tally(p Plan, report schedule.Report) Tally {
	t := Tally{Failed: map[string]string{}}
	for i, attempt := range report {
		move := p.Moves[i]
		label := p.Label(move.Guest, move.UUID)
		switch attempt.State {
		case schedule.Waiting, schedule.Ready, schedule.Running:
		case schedule.Done:
			move.Retry = attempt.Retry
			_ = json.Unmarshal(attempt.Child.Answer, &move.result) //nolint:errcheck // only its times are used
			t.Moved = append(t.Moved, move)
		case schedule.Skipped:
			t.Failed[label] = move.Reason
		case schedule.Cancelled:
			t.Failed[label] = "its " + k.Noun + " had not begun"
		case schedule.Failed, schedule.Unknown, schedule.Refused:
			t.Failed[label] = attempt.Reason.Message
			t.Remedies = append(t.Remedies, attempt.Reason.Remedies...)
		}
	}
	return t
}

// phase describes the progress of a batch.
func (k Batch) phase(p Plan, report schedule.Report) string {
	guests := map[schedule.State][]string{}
	for i, attempt := range report {
		guests[attempt.State] = append(guests[attempt.State], p.Moves[i].Guest)
	}

	phase := fmt.Sprintf("%d of %d guests %s", len(guests[schedule.Done]), len(p.Moves), k.Past)
	phase += List(", "+k.Ongoing+" ", guests[schedule.Running])
	phase += List(", cannot "+k.Verb+" ", guests[schedule.Skipped])

	pausing := slices.ContainsFunc(report, func(a schedule.Attempt) bool { return a.Pausing })
	if pausing && len(guests[schedule.Running]) == 0 {
		phase += ", waiting before the next priority"
	}
	return phase
}

// Destinations describes where each guest has moved.
func (t Tally) Destinations() []string {
	var all []string
	for _, m := range t.Moved {
		text := m.Guest + " to " + m.To
		if m.result.Duration > 0 {
			text += " (" + jobrun.MigrationTimes(m.result) + ")"
		}
		all = append(all, text)
	}
	return all
}

// Failures names each guest that has failed, with the reason.
func (t Tally) Failures() api.Text {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(t.Failed)) {
		all = append(all, fmt.Sprintf("%s (%s)", name, t.Failed[name]))
	}
	message := strings.Join(all, ", ")
	return api.Text{Message: message, Remedies: api.RemediesIn(message, t.Remedies)}
}

// List joins items after a prefix, or returns "" if there are none.
func List(prefix string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return prefix + strings.Join(items, ", ")
}

// NoteList adds a List to the result, unless it is empty.
func NoteList(a *kind.Attempt, prefix string, items []string) { a.Note("%s", List(prefix, items)) }
