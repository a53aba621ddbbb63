// Package vacate moves a set of volumes for vg.evacuate, vg.reduce and volume.compact. It submits one command at a time,
// and derives the next from the volumes as they are now. Each of those leaves every guest with complete disks, so the
// sequence can stop anywhere, and be repeated on any host.
package vacate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// Goal selects the volumes of a VG: all of them, those on one physical volume, or a single one.
type Goal struct {
	VG        string `json:"vg"`
	ToVG      string `json:"to_vg,omitempty"`
	PV        string `json:"pv,omitempty"` // UUID
	Bandwidth int64  `json:"bandwidth,omitempty"`
	// Compact is the volume with the name LV.
	Compact model.VolumeID `json:"compact,omitzero"`
	LV      string         `json:"lv,omitempty"`
}

// Sequence runs the steps of a command.
type Sequence struct{ deps.Deps }

func stepKey(c command.Command, n int) string { return fmt.Sprintf("command %s step %d", c.Key, n) }

// steps returns those that a command has submitted, and the one that has not ended, if any.
func (s Sequence) steps(ctx context.Context, c command.Command) (all []api.Command, open *api.Command, _ error) {
	for {
		step, found, err := s.Commands().Submitted(ctx, stepKey(c, len(all)))
		if !found {
			return all, open, err
		}
		if all, open = append(all, step), nil; !model.CommandState(step.State).Final() && step.State != string(model.StateReconcileSkip) {
			open = &step
		}
	}
}

// Status is deps.Command.Status. It reports the progress of the current step.
func (s Sequence) Status(ctx context.Context, c command.Command) (command.Status, error) {
	all, open, err := s.steps(ctx, c)
	if open == nil || c.Cancelled != "" && open.State != string(model.StateBackend) && s.Engine.Off(ctx, open.Executor) {
		return command.Status{Where: command.Ended, Busy: true}, err
	}
	var subject struct{ Guest, Volume string }
	_ = json.Unmarshal(open.Args, &subject) // it is only shown
	progress := model.Progress{Phase: fmt.Sprintf("step %d: %s of %s on %s (command %d)", len(all), open.Kind, subject.Guest+subject.Volume, open.Executor, open.ID)}
	if step, err := s.Commands().View(ctx, open.ID, false); err == nil && step.Progress != nil {
		progress.Done, progress.Total = step.Progress.Done, step.Progress.Total
	}
	return command.Status{Where: command.Running, Progress: progress, Busy: true}, nil
}

// Tend implements command.Tender. It waits for the current step, so that the next one follows without a pause.
func (s Sequence) Tend(ctx context.Context, c command.Command, _ command.Status) error {
	_, open, err := s.steps(ctx, c)
	if open == nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if s.Commands().AwaitEnd(within, open.ID); within.Err() != nil {
		_, _ = s.Commands().View(ctx, open.ID, true) // for its progress
		if c.Cancelled != "" {
			return s.Cancel(ctx, c)
		}
	}
	return nil
}

// Cancel is deps.Command.Cancel.
func (s Sequence) Cancel(ctx context.Context, c command.Command) error {
	_, open, err := s.steps(ctx, c)
	if open != nil {
		_, err = s.Commands().Cancel(ctx, open.ID, api.CancelRequest{}, c.Cause)
	}
	return err
}

// Advance submits the next step, and is NotYet if there was one. It is Done when the goal is reached, and otherwise names
// what remains.
func (s Sequence) Advance(ctx context.Context, c command.Command, goal Goal) (command.Verdict, error) {
	if c.Cancelled != "" {
		return deps.NotDone("what has moved so far stays there; repeat the command to continue"), nil
	}
	done, _, err := s.steps(ctx, c)
	if err != nil {
		return command.Verdict{}, err
	}
	now, err := s.Survey(ctx, goal)
	if err != nil {
		return command.Verdict{}, err
	}
	obstacles, refused, pinned := map[string]string{}, map[string]string{}, now.pinned(ctx)
	for volume, req := range now.candidates(ctx) {
		if pinned[volume] != nil {
			obstacles[volume] = pinned[volume].Error()
			continue
		}
		id := req.Kind + string(req.Args)
		if refused[id] == "" {
			refused[id] = exhausted(done, req)
		}
		if refused[id] == "" {
			req.IdempotencyKey = stepKey(c, len(done))
			_, err := s.Commands().Request(ctx, req, fmt.Sprintf("%s, %s %d", c.Cause, c.Kind, c.ID))
			if _, journalled, _ := s.Commands().Submitted(ctx, req.IdempotencyKey); err == nil || journalled {
				return command.Verdict{Outcome: command.NotYet, Reason: "a step is running", Running: true}, nil
			}
			refused[id] = err.Error()
		}
		if obstacles[volume] == "" {
			obstacles[volume] = refused[id]
		}
	}
	if len(obstacles) > 0 {
		return deps.NotDone("%s; correct that, and repeat the command", summarize(obstacles)), ctx.Err()
	}
	return deps.Done("%s", warnings(done)), ctx.Err()
}

// exhausted returns why a step is not tried again, or "". Names recur, so a step can be needed more than once, and one
// that was refused may succeed after others.
func exhausted(done []api.Command, req api.CommandRequest) (why string) {
	const mostRuns, mostFailures = 6, 2
	runs, failures, progressed := 0, 0, false
	for _, c := range done {
		succeeded := c.Error == "" && model.CommandState(c.State).Final()
		if progressed = progressed || succeeded; c.Kind != req.Kind || string(c.Args) != string(req.Args) {
			continue
		}
		if runs, why = runs+1, fmt.Sprintf("command %d has not had the expected effect", c.ID); !succeeded {
			failures, progressed, why = failures+1, false, fmt.Sprintf("command %d: %s", c.ID, cmp.Or(c.Error, "its outcome is unknown"))
		}
	}
	if runs < mostRuns && (failures == 0 || failures < mostFailures && progressed) {
		return ""
	}
	return why
}

// summarize states each reason once, with its volumes.
func summarize(obstacles map[string]string) string {
	const mostReasons = 10
	byReason := map[string][]string{}
	for _, volume := range slices.Sorted(maps.Keys(obstacles)) {
		byReason[obstacles[volume]] = append(byReason[obstacles[volume]], volume)
	}
	var parts []string
	for reason, volumes := range byReason {
		parts = append(parts, fmt.Sprintf("%s (%s)", strings.Join(volumes, ", "), reason))
	}
	slices.Sort(parts)
	return fmt.Sprintf("volumes that remain: %d: %s", len(obstacles), strings.Join(parts[:min(len(parts), mostReasons)], "; "))
}

// warnings refers to the steps whose results have any.
func warnings(done []api.Command) string {
	var ids []string
	for _, c := range done {
		if strings.Contains(c.Outcome, "warning: ") {
			ids = append(ids, strconv.FormatInt(c.ID, 10))
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return "; warning: see 'virtlvm command show' for the warnings of the commands " + strings.Join(ids, ", ")
}
