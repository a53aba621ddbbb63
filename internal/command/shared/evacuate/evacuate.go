// Package evacuate moves a set of volumes for vg.evacuate, vg.reduce and volume.compact. It submits one command at a time,
// and derives the next from the volumes as they are now. Each of those leaves every guest with complete disks, so the
// sequence can stop anywhere, and be repeated on any host.
package evacuate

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

// Advance submits the next step, and then returns sequence.StepRuns. If there is none, unfinished says what remains and why, and is
// empty if the goal is reached.
func (s Sequence) Advance(ctx context.Context, c command.Command, goal Goal) (unfinished api.Text, err error) {
	if c.Cancelled != "" {
		return api.Textf("what has moved so far stays there; repeat the command to continue"), nil
	}
	done, _, err := s.Steps(ctx, c)
	if err != nil {
		return api.Text{}, err
	}
	now, err := s.Survey(ctx, goal)
	if err != nil {
		return api.Text{}, err
	}

	obstacles, isSubmitted := s.submitNext(ctx, c, done, now)
	switch {
	case isSubmitted:
		return api.Text{}, sequence.StepRuns()
	case ctx.Err() != nil: // the refusals prove nothing
		return api.Text{}, ctx.Err()
	case len(obstacles) > 0:
		return api.Textf("%s; correct that, and repeat the command", summarize(obstacles)), nil
	}
	return api.Text{}, nil
}

// submitNext submits the first candidate that is accepted. If none is, it returns the first obstacle of each volume.
func (s Sequence) submitNext(
	ctx context.Context, c command.Command, done []command.Child, now Survey,
) (obstacles map[string]api.Text, isSubmitted bool) {
	obstacles = map[string]api.Text{}
	refusals := map[string]api.Text{} // by request, because one step can serve several volumes
	pinned := now.pinned(ctx)
	for volume, req := range now.candidates(ctx) {
		if pinned[volume] != nil {
			obstacles[volume] = api.Textf("%v", pinned[volume])
			continue
		}

		request := req.Kind + string(req.Args)
		refusal, wasRefused := refusals[request]
		if !wasRefused {
			refusal = exhausted(done, req)
		}
		if refusal.Message == "" {
			err := s.Submit(ctx, c, done, req)
			if err == nil {
				now.warnOfDeletion(ctx, done, req, volume)
				return nil, true
			}
			refusal = api.Textf("%v", err)
		}
		refusals[request] = refusal
		if _, hasObstacle := obstacles[volume]; !hasObstacle {
			obstacles[volume] = refusal
		}
	}
	return obstacles, false
}

// warnOfDeletion warns if the step after those in done deletes a volume that they have not copied.
func (s Survey) warnOfDeletion(ctx context.Context, done []command.Child, step api.CommandRequest, volume string) {
	if step.Kind == api.KindVolumeDelete && !s.copiedBy(done, volume) {
		api.Warn(ctx, api.WarnLeftover, "", "step %d deletes %s, which an earlier move had left", len(done)+1, volume)
	}
}

// exhausted returns why a step is not tried again, or nothing. Names recur, so a step can be needed more than once, and one
// that was refused may succeed after others.
func exhausted(done []command.Child, req api.CommandRequest) (why api.Text) {
	const (
		mostRuns     = 6
		mostFailures = 2
	)
	var runs, failures int
	hasProgressed := false // any step has succeeded since this one last failed
	for _, step := range done {
		hasSucceeded := step.Status == command.ChildDone
		if hasSucceeded {
			hasProgressed = true
		}
		if step.Kind != req.Kind || string(step.Args) != string(req.Args) {
			continue
		}

		runs++
		if hasSucceeded {
			why = api.Textf("command %d has not had the expected effect", step.ID)
			continue
		}
		failures++
		hasProgressed = false
		why = api.Textf("command %d: %s", step.ID, step.Text())
	}

	wouldFailAgain := failures > 0 && !hasProgressed
	if runs >= mostRuns || failures >= mostFailures || wouldFailAgain {
		return why
	}
	return api.Text{}
}

// summarize states each reason once, with its volumes.
func summarize(obstacles map[string]api.Text) api.Text {
	const mostReasons = 10
	byReason := map[string][]string{}
	var remedies []api.Remedy
	for _, volume := range slices.Sorted(maps.Keys(obstacles)) {
		reason := obstacles[volume]
		byReason[reason.Message] = append(byReason[reason.Message], volume)
		remedies = append(remedies, reason.Remedies...)
	}
	var parts []string
	for reason, volumes := range byReason {
		parts = append(parts, fmt.Sprintf("%s (%s)", strings.Join(volumes, ", "), reason))
	}
	slices.Sort(parts)
	named := command.Statements(parts[:min(len(parts), mostReasons)], remedies...)
	return api.Textf("volumes that remain: %d: %s", len(obstacles), command.JoinTexts(named, "; "))
}
