package monitor

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/task"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

func TestSourcesAreIndependentAndKeepTheirFindingsAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m, passes := &Monitor{Host: "a", Now: time.Now, Log: slog.New(slog.DiscardHandler)}, 0
		hung := func(ctx context.Context) ([]*alarm.Problem, error) {
			<-ctx.Done()
			return nil, nil
		}
		once := func(context.Context) ([]*alarm.Problem, error) {
			if passes++; passes > 1 {
				return nil, errors.New("unknown")
			}
			return []*alarm.Problem{alarm.Paused.Raise(alarm.About{Guest: "vm1"})}, nil
		}
		background := task.Group{AwaitScan: context.Context.Err}
		background.Start(ctx, m.Tasks(Source{"hung", Often, hung}, Source{"once", Often, once})...)
		for _, want := range []bool{false, true} {
			time.Sleep(2 * time.Minute)
			alarms, complete := m.Alarms()
			assert.Len(t, alarms, 1)
			assert.Equal(t, want, complete)
		}
	})
}

func TestAResetIsAnAlarmForAWhile(t *testing.T) {
	now := time.Now()
	ms := &Mishaps{Now: func() time.Time { return now }, Record: func(api.LogEntry) {}}
	ms.Add(rpc.Mishap{Guest: "vm1", UUID: "1", ID: 7, Watchdog: "reset"})
	ms.Add(rpc.Mishap{Guest: "vm2", UUID: "2", ID: 8})
	guests := []running.Guest{{UUID: "1", ID: 7}, {UUID: "2", ID: 9}}
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{time.Minute, 2}, {time.Minute, 1}, {mishapLife, 0}} {
		now = now.Add(step.after)
		assert.Len(t, ms.recent(guests), step.want)
	}
}

func TestEnding(t *testing.T) {
	for name, tt := range map[string]struct {
		mishap                   *rpc.Mishap
		reason, log              string
		corrected, failureBegins string
	}{
		"shutdown":                 {nil, "shutdown", "", "shutdown", ""},
		"assertion during destroy": {nil, "destroyed", "assertion failed", "destroyed", ""},
		"crash":                    {nil, "crashed", "", "crashed", "its QEMU"},
		"Debian 12, stopped":       {nil, "-", "", "-", ""},
		"Debian 12, crashed":       {nil, "-", "reason=crashed", "-", "its QEMU"},
		"panic":                    {&rpc.Mishap{}, "crashed", "", "crashed", "its operating system"},
		"watchdog":                 {&rpc.Mishap{Watchdog: "poweroff"}, "shutdown", "", "crashed", "its watchdog"},
		"shutdown after a reset":   {&rpc.Mishap{Watchdog: "reset"}, "shutdown", "", "shutdown", ""},
	} {
		ms := &Mishaps{Now: time.Now, Crash: func(string, time.Time) string { return tt.log }, Record: func(api.LogEntry) {}}
		if tt.mishap != nil {
			ms.Add(*tt.mishap)
		}
		corrected, failure := ms.Ending("", "vm1", tt.reason)
		assert.Equal(t, tt.corrected, corrected, name)
		assert.Equal(t, tt.failureBegins == "", failure == "", name)
		assert.Contains(t, failure, tt.failureBegins, name)
	}
}

func TestMishapExplainsOnlyTheEndOfItsOwnRun(t *testing.T) {
	ms := &Mishaps{Now: time.Now, Crash: func(string, time.Time) string { return "reason=crashed" }, Record: func(api.LogEntry) {}}
	ms.Add(rpc.Mishap{Guest: "web", UUID: "u"})
	for _, want := range []string{endByPanic, "its QEMU process has crashed"} {
		_, failure := ms.Ending("u", "web", "crashed")
		assert.Equal(t, want, failure)
		assert.Equal(t, want == endByPanic, ms.HasEnded("u"))
	}
}
