// Package vacate moves a set of volumes for vg.evacuate, vg.reduce and volume.compact. It submits one command at a time,
// and derives the next from the volumes as they are now. Each of those leaves every guest with complete disks, so the
// sequence can stop anywhere, and be repeated on any host.
package vacate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/sequence"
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
type Sequence struct{ sequence.Runner }

// New returns a Sequence.
func New(d deps.Deps) Sequence { return Sequence{sequence.Runner{Deps: d}} }

// Advance submits the next step, and is NotYet if there was one. It is Done when the goal is reached, and otherwise names
// what remains.
func (s Sequence) Advance(ctx context.Context, c command.Command, goal Goal) (command.Verdict, error) {
	if c.Cancelled != "" {
		return deps.NotDone("what has moved so far stays there; repeat the command to continue"), nil
	}
	done, _, err := s.Steps(ctx, c)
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
			err := s.Submit(ctx, c, done, req)
			if err == nil {
				if req.Kind == api.KindVolumeDelete && !now.copiedBy(done, volume) {
					api.Warn(ctx, api.WarnLeftover, "", "step %d deletes %s, which an earlier move had left", len(done)+1, volume)
				}
				return sequence.Submitted(), nil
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
	return command.Verdict{Outcome: command.Done}, ctx.Err()
}

// exhausted returns why a step is not tried again, or "". Names recur, so a step can be needed more than once, and one
// that was refused may succeed after others.
func exhausted(done []command.Child, req api.CommandRequest) (why string) {
	const mostRuns, mostFailures = 6, 2
	runs, failures, progressed := 0, 0, false
	for _, c := range done {
		succeeded := c.Status == command.ChildDone
		if progressed = progressed || succeeded; c.Kind != req.Kind || string(c.Args) != string(req.Args) {
			continue
		}
		if runs, why = runs+1, fmt.Sprintf("command %d has not had the expected effect", c.ID); !succeeded {
			failures, progressed, why = failures+1, false, fmt.Sprintf("command %d: %s", c.ID, c.Result())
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
