package bulk

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/schedule"
)

func TestTasksWaitForEarlierStages(t *testing.T) {
	k := Migrations(locate.Locator{}, nil)
	p := Plan{Moves: []Move{
		{UUID: "a", Stops: true, Stage: -1},
		{UUID: "b", Stops: true, Stage: -1},
		{UUID: "stays"},
		{UUID: "c", Stops: true},
		{UUID: "d", Stops: true, Stage: 5},
	}}

	var keys []string
	var after [][]int
	for _, task := range k.tasks(command.Command{Key: "kvm-a-7"}, p) {
		keys = append(keys, task.Key)
		after = append(after, task.After)
	}

	// Earlier releases have stored these keys.
	assert.Equal(t, []string{"command kvm-a-7 a", "command kvm-a-7 b", "", "command kvm-a-7 c", "command kvm-a-7 d"}, keys)
	assert.Equal(t, [][]int{nil, nil, {0, 1}, {0, 1}, {0, 1, 2, 3}}, after)
}

func TestDueAttempts(t *testing.T) {
	now := time.Now()
	task := schedule.Task{Pool: "guests", Retries: true}
	first := schedule.Attempt{Task: task, State: schedule.Ready}
	second := first.Next()
	running := schedule.Attempt{Task: task, State: schedule.Running}
	failedAgo := func(age time.Duration) schedule.Attempt {
		child := command.Child{Status: command.ChildFailed}
		child.Finished = now.Add(-age)
		return schedule.Attempt{Task: task, State: schedule.Failed, Retry: 1, Child: child}
	}

	for name, test := range map[string]struct {
		together bool
		boot     string
		report   schedule.Report
		retries  []int // of the due attempts
	}{
		"free places are filled":      {report: schedule.Report{running, first, first, first}, retries: []int{0, 0}},
		"first attempts come first":   {report: schedule.Report{second, first}, retries: []int{0}},
		"retries run one at a time":   {report: schedule.Report{second, second}, retries: []int{1}},
		"a retry waits for the rest":  {report: schedule.Report{second, running}},
		"there is no third attempt":   {report: schedule.Report{failedAgo(time.Hour), running}},
		"together":                    {together: true, report: schedule.Report{second, first, running}, retries: []int{1, 0}},
		"shutdown: first ones first":  {boot: "b", report: schedule.Report{second, first}, retries: []int{0}},
		"shutdown: parallel retries":  {boot: "b", report: schedule.Report{second, second, running}, retries: []int{1, 1}},
		"shutdown: a third attempt":   {boot: "b", report: schedule.Report{failedAgo(time.Minute), running}, retries: []int{2}},
		"shutdown: not at once":       {boot: "b", report: schedule.Report{failedAgo(time.Second), running}},
		"shutdown: after second ones": {boot: "b", report: schedule.Report{failedAgo(time.Minute), running, second}, retries: []int{1}},
		"shutdown: not on its own":    {boot: "b", report: schedule.Report{failedAgo(time.Minute)}},
	} {
		t.Run(name, func(t *testing.T) {
			k := New(locate.Locator{Deps: deps.Deps{Now: func() time.Time { return now }}}, Action{Together: test.together})
			var retries []int
			for _, attempt := range k.due(Plan{Parallel: 3, Boot: test.boot}, test.report) {
				retries = append(retries, attempt.Retry)
			}
			assert.Equal(t, test.retries, retries)
		})
	}
}
