package autobackup

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

func TestAPolicyRaisesOneAlarmWithEveryCause(t *testing.T) {
	e := &env.Env{}
	e.Log = slog.New(slog.DiscardHandler)
	board := health.NewBoard(e)
	d := policy.Document{Guests: map[string]policy.Guest{}}
	var status []api.BackupStatus
	add := func(guest string, overdue bool, runs policy.Runs) {
		d.Guests[guest] = policy.Guest{Runs: map[string]policy.Runs{"daily": runs}}
		status = append(status, api.BackupStatus{Guest: guest, UUID: guest, Policy: "daily", Problem: "any", Overdue: overdue})
	}
	report := func() api.Alarm {
		New(Options{Health: board}).report(d, status, nil, func(uuid string) bool { return uuid == "slow" })
		alarms := alarm.MergeByKey(board.Alarms())
		require.Len(t, alarms, 1)
		assert.Equal(t, "backup/daily", alarms[0].Key)
		return alarms[0]
	}
	add("slow", true, policy.Runs{})
	assert.Equal(t, api.SeverityWarning, report().Severity)

	add("late", true, policy.Runs{})
	add("vm1", true, policy.Runs{Backup: policy.Task{Error: "no space"}, Verify: policy.Task{Error: "damaged"}})
	add("vm2", false, policy.Runs{Backup: policy.Task{Error: "no space"}})
	add("vm3", false, policy.Runs{Backup: policy.Task{Error: "not mounted", Cause: policy.CauseDirectory}})
	a := report()
	assert.Equal(t, api.SeverityCritical, a.Severity)
	assert.Equal(t, 5, a.Guests)
	assert.Equal(t, map[string][]string{
		"backup-slow": {"slow"}, "backup-overdue": {"late"}, "backup-failed": {"vm1", "vm2"}, "backup-damaged": {"vm1"},
		"backup-directory": {"vm3"},
	}, a.Causes)
}
