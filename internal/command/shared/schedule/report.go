package schedule

import (
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
)

// Report has the current attempt at each task, in the order of the tasks.
type Report []Attempt

// In returns the attempts that are in a state.
func (r Report) In(state State) []Attempt {
	var found []Attempt
	for _, attempt := range r {
		if attempt.State == state {
			found = append(found, attempt)
		}
	}
	return found
}

// Fit returns the candidates for which a place is free, if each pool has that many places. Earlier candidates take precedence.
func (r Report) Fit(candidates []Attempt, places int) []Attempt {
	taken := map[string]int{}
	for _, attempt := range r.In(Running) {
		taken[attempt.Task.Pool]++
	}

	var fitting []Attempt
	for _, candidate := range candidates {
		pool := candidate.Task.Pool
		if pool != "" && taken[pool] >= places {
			continue
		}
		taken[pool]++
		fitting = append(fitting, candidate)
	}
	return fitting
}

// Status returns the status of the command: it runs until all tasks have ended, and its progress is the sum of theirs.
// The Pause of a task that nothing waits for does not prolong it.
func (r Report) Status(phase string) command.Status {
	open := slices.ContainsFunc(r, func(a Attempt) bool { return !a.State.Ended() })
	if !open {
		return command.Status{State: command.Ended}
	}

	progress := model.Progress{Phase: phase}
	for _, attempt := range r {
		progress.Total += attempt.Task.Weight
		progress.Done += attempt.completed()
	}
	return command.Status{State: command.Running, Progress: progress}
}

// rulesOut reports whether a task must be skipped because of how the tasks that it depends on have ended.
func (r Report) rulesOut(task Task) bool {
	unsuccessful := func(i int) bool { return r[i].State.Ended() && r[i].State != Done }
	return slices.ContainsFunc(task.Needs, unsuccessful)
}

// holdsBack reports whether a task must still wait for another.
func (r Report) holdsBack(task Task) bool {
	pending := func(i int) bool { return !r[i].State.Ended() || r[i].Pausing }
	return slices.ContainsFunc(task.After, pending) || slices.ContainsFunc(task.Needs, pending)
}
