package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cli/layout"
)

// stalled is the time without progress after which a command is reported as stalled.
const stalled = 30 * time.Second

// progressLine summarizes a running command in one line.
func progressLine(c api.Command, now time.Time) string {
	state := c.State
	if c.PeerState != "" {
		state = fmt.Sprintf("%s on %s", c.PeerState, c.Executor)
	}
	text := fmt.Sprintf("%s  command %d  %s", stamp(now), c.ID, line(state))
	if p := progress(c.Progress, now); p != "" {
		return text + "  " + line(p)
	}
	return text + after("  ", line(c.Why))
}

// bar describes a running command on a terminal, in plain words.
func bar(c api.Command, now time.Time, width int) string {
	const cells = 25
	text := activity(c)
	if p := c.Progress; text == "" {
		text = line(cmp.Or(progress(p, now), "working"+after(" on ", remoteExecutor(c))))
		if p != nil && p.Total > 0 {
			full := int(percent(p) * cells / 100)
			text = fmt.Sprintf("[%s%s]  %s", strings.Repeat("#", full), strings.Repeat(".", cells-full), text)
		}
	}
	return layout.Clip(fmt.Sprintf("command %d  %s", c.ID, text), width)
}

// activity describes a command whose progress does not apply, and is empty for one that runs.
func activity(c api.Command) string {
	executor, why := remoteExecutor(c), after(": ", line(c.Why))
	switch state := model.CommandState(c.State); {
	case c.Cancelled != "":
		return "cancelling"
	case state == model.StateCreated && c.PeerState == "":
		return line("waiting for " + executor + " to accept the command")
	case slices.Contains(unknownStates, state):
		return "determining the result" + why
	case slices.Contains(unknownStates, model.CommandState(c.PeerState)):
		return line("waiting for " + executor + " to determine the result")
	}
	return ""
}

var unknownStates = []model.CommandState{
	model.StateTimedOut, model.StateInterrupted, model.StateReconciling, model.StateReconcileFailed, model.StateReconcileRetry,
}

func remoteExecutor(c api.Command) string {
	if c.Executor == c.Origin {
		return ""
	}
	return c.Executor
}

// progress formats a sample, such as "42% of 10.00 GiB, 120.00 MiB/s, 49s left".
func progress(p *api.Progress, now time.Time) string {
	if p == nil {
		return ""
	}
	var parts []string
	switch {
	case p.Total > 0:
		parts = append(parts, fmt.Sprintf("%d%% of %s", percent(p), api.FormatSize(p.Total)))
	case p.Done > 0:
		parts = append(parts, api.FormatSize(p.Done))
	}
	if p.Phase != "" {
		parts = append(parts, p.Phase)
	}
	if still := p.At.Sub(p.Moved); !p.Moved.IsZero() && still >= stalled && p.Left == 0 {
		return strings.Join(append(parts, "stalled for "+duration(still)), ", ")
	}
	if p.Speed > 0 {
		parts = append(parts, api.FormatSize(p.Speed)+"/s")
	}
	if p.Left > 0 {
		parts = append(parts, duration(time.Duration(p.Left)*time.Second)+" left")
	}
	if old := now.Sub(p.At); !p.At.IsZero() && old >= 2*time.Minute {
		parts = append(parts, "seen "+duration(old)+" ago")
	}
	return strings.Join(parts, ", ")
}

func percent(p *api.Progress) int64 {
	if p == nil || p.Total <= 0 {
		return 0
	}
	return int64(float64(min(max(p.Done, 0), p.Total)) / float64(p.Total) * 100)
}
