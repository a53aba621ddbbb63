package restore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/schedule"
)

func TestOnlyTheCodeOfARefusalSparesAGuest(t *testing.T) {
	restore := api.CommandRequest{Kind: api.KindBackupRestore}
	p := plan{Tasks: []task{{Guest: "db", Request: restore}, {Guest: "web", Request: restore}}}
	intact := &api.Error{Kind: api.KindInUse, Code: api.CodeGuestIntact}
	report := schedule.Report{
		{State: schedule.Refused, Refusal: fmt.Errorf("kvm-b: %w", intact)},
		{State: schedule.Refused, Refusal: api.NewError(api.KindInUse, "it runs"), Reason: api.Textf("it runs")},
	}

	result := tallyOf(p, report)
	assert.Equal(t, []string{"db"}, result.spared)
	assert.Equal(t, map[string]string{"web": "it runs"}, result.lost)
}

func TestWhatTasksWaitFor(t *testing.T) {
	restore := api.CommandRequest{Kind: api.KindBackupRestore, Executor: "kvm-b"}
	create := api.CommandRequest{Kind: api.KindVolumeCreate}
	attach := api.CommandRequest{Kind: api.KindGuestAttach}
	start := api.CommandRequest{Kind: api.KindGuestStart}
	rows := []struct {
		stored       task
		after, needs []int
	}{
		0: {stored: task{Guest: "db", Request: restore}},
		1: {stored: task{Guest: "db", Request: create}, after: []int{0}, needs: []int{0}},
		2: {stored: task{Guest: "db", Request: attach, Follows: true}, needs: []int{1, 0}},
		3: {stored: task{Guest: "db", Request: start, Priority: 5}, after: []int{2}, needs: []int{0}},
		4: {stored: task{Guest: "present", Request: start, Priority: 5}},
		5: {stored: task{Guest: "web", Request: restore, Queued: true}, after: []int{0, 1, 2}},
		6: {stored: task{Guest: "web", Request: start}, after: []int{3, 4, 5}, needs: []int{5}},
	}
	var p plan
	for _, row := range rows {
		p.Tasks = append(p.Tasks, row.stored)
	}

	for i, task := range p.scheduled(command.Command{Key: "kvm-a-7"}) {
		assert.Equal(t, fmt.Sprint("command kvm-a-7 task ", i), task.Key, "earlier releases have stored this key")
		assert.Equal(t, rows[i].after, task.After, i)
		assert.Equal(t, rows[i].needs, task.Needs, i)
		assert.Equal(t, rows[i].stored.restores(), task.Pool != "", "only restores are limited")
	}
}
