package restore

import (
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/schedule"
)

// tally has the results of the tasks that have ended.
type tally struct {
	restored, started []string          // guests
	spared            []string          // guests that another command has restored since the plan
	failed            []api.Text        // each with its reason
	lost              map[string]string // why the restore of a guest has failed
}

func tallyOf(p plan, report schedule.Report) tally {
	t := tally{lost: map[string]string{}}
	for i, attempt := range report {
		switch attempt.State {
		case schedule.Waiting, schedule.Ready, schedule.Running:
		case schedule.Skipped:
			t.addSkipped(p.Tasks[i])
		case schedule.Done:
			t.addSuccess(p.Tasks[i])
		case schedule.Cancelled:
			t.addFailure(p.Tasks[i], api.Textf("it had not begun"))
		case schedule.Refused:
			t.addRefusal(p.Tasks[i], attempt)
		case schedule.Failed, schedule.Unknown:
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

// addSkipped reports a task only if no failure has caused that.
func (t *tally) addSkipped(task task) {
	if slices.Contains(t.spared, task.Guest) {
		t.addFailure(task, api.Textf("another command has restored the guest meanwhile"))
	}
}

func (t *tally) addRefusal(task task, attempt schedule.Attempt) {
	if api.CodeOf(attempt.Refusal) == api.CodeGuestIntact {
		t.spared = append(t.spared, task.Guest)
		return
	}
	t.addFailure(task, attempt.Reason)
}

func (t *tally) addFailure(task task, reason api.Text) {
	if task.restores() {
		t.lost[task.Guest] = reason.Message
	}
	t.failed = append(t.failed, api.Textf("%s of %s (%s)", task.Request.Kind, task.Guest, reason))
}

func (t tally) phase() string {
	return fmt.Sprintf("guests restored: %d, started: %d", len(t.restored), len(t.started))
}
