package autobackup

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/summary"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

// The alarm takes its key and its count from the text of the problem.
func TestFailedBackupsRaiseOneAlarm(t *testing.T) {
	e := &env.Env{}
	e.Log = slog.New(slog.DiscardHandler)
	board := health.NewBoard(e)
	New(Options{Health: board}).report([]api.BackupStatus{
		{Guest: "vm1", Policy: "daily", Problem: "no space"},
		{Guest: "vm2", Policy: "daily", Problem: "no space"},
		{Guest: "vm3", Policy: "daily"},
	})
	problems, _ := board.ProblemsWithTopics()
	alarms := summary.OfStatus(api.Status{Host: "kvm-a", Ready: true, Lockd: "ok", Database: "ok", Problems: problems})
	require.Len(t, alarms, 1)
	assert.Equal(t, "backup/daily", alarms[0].Key)
	assert.Equal(t, 2, alarms[0].Guests)
}
