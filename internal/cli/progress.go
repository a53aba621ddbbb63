package cli

import (
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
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

// bar is progressLine for a terminal.
func bar(c api.Command, now time.Time, width int) string {
	const cells = 25
	p := c.Progress
	if p == nil || p.Total <= 0 {
		return layout.Clip(progressLine(c, now), width)
	}
	full := int(min(max(p.Done, 0), p.Total) * cells / p.Total)
	return layout.Clip(fmt.Sprintf("command %d  [%s%s]  %s", c.ID, strings.Repeat("#", full), strings.Repeat(".", cells-full), line(progress(p, now))), width)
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
	if still := p.At.Sub(p.Moved); !p.Moved.IsZero() && still >= stalled {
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
