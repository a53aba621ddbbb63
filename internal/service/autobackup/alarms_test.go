package autobackup

import (
	"context"
	"log/slog"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

func TestAPolicyRaisesOneAlarmWithEveryCause(t *testing.T) {
	e := &env.Env{Now: time.Now}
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

func TestAFullShareIsNotCalledUnshared(t *testing.T) {
	for why, want := range map[error]string{
		syscall.ENOSPC: "backup-directory", syscall.EDQUOT: "backup-directory", backups.ErrUnshared: "backup-unshared",
	} {
		e := &env.Env{Now: time.Now}
		e.Log = slog.New(slog.DiscardHandler)
		board := health.NewBoard(e)
		sharing := &Sharing{
			Now: time.Now,
			Prove: func(context.Context, backups.Place) map[string]error {
				return map[string]error{"kvm-a": api.WrapError(api.KindBadRequest, why.Error(), why)}
			},
			RemotePlaces: func(context.Context, api.BackupPolicy) []backups.Place { return nil },
		}
		d := policy.Document{Policies: map[string]api.BackupPolicy{"daily": {Name: "daily", Dir: "/mnt"}}}
		status := []api.BackupStatus{{Guest: "vm1", UUID: "vm1", Policy: "daily"}}

		New(Options{Health: board}).report(d, status, sharing.findings(t.Context(), d), nil)

		alarms := alarm.MergeByKey(board.Alarms())
		require.Len(t, alarms, 1)
		assert.Len(t, alarms[0].Causes, 1)
		assert.Contains(t, alarms[0].Causes, want)
		assert.Equal(t, api.BackupFailed, status[0].State)
	}
}
