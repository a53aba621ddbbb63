package check

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/run"
)

const shutdownUnit = "virtlvm-shutdown.service"

// unitNames lists the units to query.
func unitNames() []string {
	return append(bootUnits(), "wdmd.service", "libvirtd.service", "libvirtd.socket", "virtqemud.service", "virtqemud.socket", shutdownUnit)
}

func (s *Sources) gatherSystemd(ctx context.Context, f *Facts) {
	res, err := s.Runner.Run(ctx, run.Cmd{Name: "systemctl", Args: append(
		[]string{"show", "--no-pager", "--property=Id,LoadState,ActiveState,UnitFileState,After,StateChangeTimestamp"}, unitNames()...,
	), Timeout: 20 * time.Second})
	if exit, ok := errors.AsType[*run.ExitError](err); ok && strings.TrimSpace(exit.Stderr) != "" {
		lines := strings.Split(strings.TrimSpace(exit.Stderr), "\n")
		err = errors.New(lines[0])
	}
	if err != nil {
		f.Units.Err = err
		return
	}
	f.Units.Value = parseUnits(string(res.Stdout))
}

// parseUnits parses `systemctl show`: Key=value lines, with a blank line between units.
func parseUnits(out string) map[string]Unit {
	units := map[string]Unit{}
	for block := range strings.SplitSeq(out, "\n\n") {
		var u Unit
		for text := range strings.Lines(block) {
			key, value, _ := strings.Cut(strings.TrimSpace(text), "=")
			switch key {
			case "Id":
				u.Name = value
			case "LoadState":
				u.Loaded = value == "loaded" || value == "masked"
			case "ActiveState":
				u.Active = value
			case "UnitFileState":
				u.Enabled = value
			case "After":
				u.After = strings.Fields(value)
				slices.Sort(u.After)
			case "StateChangeTimestamp":
				u.Changed = unitTime(value)
			}
		}
		if u.Name != "" {
			units[u.Name] = u
		}
	}
	return units
}

// unitTime parses a local time such as "Mon 2026-11-30 00:49:12 UTC". An empty value yields the zero
// time.
func unitTime(text string) time.Time {
	at, err := time.ParseInLocation("Mon 2006-01-02 15:04:05 MST", text, time.Local)
	if err != nil {
		return time.Time{}
	}
	return at
}
