package restore

import (
	"fmt"

	"virtlvm/internal/command/shared/schedule"
)

// tally has the results of the tasks that have ended.
type tally struct {
	restored, started []string          // guests
	failed            []string          // each with its reason
	lost              map[string]string // why the restore of a guest has failed
}

func tallyOf(p plan, report schedule.Report) tally {
	t := tally{lost: map[string]string{}}
	for i, attempt := range report {
		switch attempt.State {
		case schedule.Waiting, schedule.Ready, schedule.Running:
		case schedule.Skipped: // the failure that caused this is reported
		case schedule.Done:
			t.addSuccess(p.Tasks[i])
		case schedule.Cancelled:
			t.addFailure(p.Tasks[i], "it had not begun")
		case schedule.Failed, schedule.Unknown, schedule.Refused:
			t.addFailure(p.Tasks[i], attempt.Reason)
		}
	}
	return t
}

func (t *tally) addSuccess(task task) {
	switch {
	case task.restores():
		t.restored = append(t.restored, task.Guest)
	case task.starts():
		t.started = append(t.started, task.Guest)
	}
}

func (t *tally) addFailure(task task, reason string) {
	if task.restores() {
		t.lost[task.Guest] = reason
	}
	t.failed = append(t.failed, fmt.Sprintf("%s of %s (%s)", task.Request.Kind, task.Guest, reason))
}

func (t tally) phase() string {
	return fmt.Sprintf("guests restored: %d, started: %d", len(t.restored), len(t.started))
}
