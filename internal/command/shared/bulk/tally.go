package bulk

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// Tally sorts the moves of a batch by their state.
type Tally struct {
	waiting  []Move // of the current stage
	later    int    // number of those that wait for their stage
	active   []command.Child
	Moved    []Move
	Failed   map[string]string // reasons by guest name
	spare    []Move            // further attempts at failed moves, for which the batch does not wait
	progress model.Progress
}

// Tally observes the sub-commands of a batch.
func (k Batch) Tally(ctx context.Context, c command.Command, p Plan) (Tally, error) {
	t := Tally{Failed: map[string]string{}}
	var ongoing, staying []string
	var pause time.Duration
	held := false
	for i, m := range p.Moves {
		held = held || i > 0 && m.Stage != p.Moves[i-1].Stage && (len(t.waiting)+len(t.active) > 0 || pause > 0)
		if !m.Planned() {
			t.Failed[m.Guest], staying = m.Reason, append(staying, m.Guest)
			continue
		}
		m, child, err := k.attempt(ctx, c, p, m)
		if err != nil {
			return t, err
		}
		t.progress.Total += m.Memory
		done, found := m.Memory, child.Status != command.ChildAbsent
		switch refusal, refused := k.refused.Load(KeyOf(c, m)); {
		case !found && refused:
			t.Failed[m.Guest] = fmt.Sprint(refusal)
		case !found && c.Cancelled != "":
			t.Failed[m.Guest] = "its " + k.Noun + " had not started"
		case !found && held:
			t.later, done = t.later+1, 0
		case !found:
			t.waiting, done = append(t.waiting, m), 0
		case child.Status == command.ChildRunning:
			t.active, ongoing, done = append(t.active, child), append(ongoing, m.Guest), 0
			if sample := child.Progress; sample != nil && sample.Total > 0 {
				done = int64(float64(m.Memory) * float64(sample.Done) / float64(sample.Total))
			}
		case child.Status != command.ChildDone:
			t.Failed[m.Guest] = child.Result()
			if hasFailed(child) && k.Now().Sub(child.Finished) > sparePause {
				m.Retry++
				t.spare = append(t.spare, m)
			}
		default:
			_ = json.Unmarshal(child.Answer, &m.result) //nolint:errcheck // only its times are used
			if t.Moved = append(t.Moved, m); m.Delay > 0 {
				pause = max(pause, time.Duration(m.Delay)*time.Second-k.Now().Sub(child.Finished))
			}
		}
		t.progress.Done += done
	}
	t.progress.Phase = fmt.Sprintf("%d of %d guests %s%s%s", len(t.Moved), len(p.Moves), k.Past,
		List(", "+k.Ongoing+" ", ongoing), List(", cannot "+k.Verb+" ", staying))
	if pause > 0 && len(t.active) == 0 {
		t.progress.Phase += ", waiting before the next priority"
	}
	return t, nil
}

// Destinations describes where each guest has moved.
func (t Tally) Destinations() (all []string) {
	for _, m := range t.Moved {
		if all = append(all, m.Guest+" to "+m.To); m.result.Duration > 0 {
			all[len(all)-1] += " (" + deps.MigrationTimes(m.result) + ")"
		}
	}
	return all
}

// Failures names each guest that has failed, with the reason.
func (t Tally) Failures() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(t.Failed)) {
		all = append(all, fmt.Sprintf("%s (%s)", name, t.Failed[name]))
	}
	return strings.Join(all, ", ")
}

// List joins items after a prefix, or returns "" if there are none.
func List(prefix string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return prefix + strings.Join(items, ", ")
}
