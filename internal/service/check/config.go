package check

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// ConfigProblems reports the volume groups that the configuration names and a status does
// not list. It runs no program.
func (c *Checker) ConfigProblems(status api.Status) []*alarm.Problem {
	if !status.Ready { // the volume groups have not been listed yet
		return nil
	}
	var problems []*alarm.Problem
	for _, name := range c.sources.Scope() {
		if !slices.ContainsFunc(status.VGs, func(vg api.VG) bool { return vg.Name == name }) {
			problems = append(problems, alarm.UnknownVG.Raise(alarm.About{VG: name}))
		}
	}
	return problems
}
