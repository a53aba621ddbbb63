package alarms

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

func TestOnlyTheShortRebootOfAnEmptyDrainedHostIsAWarning(t *testing.T) {
	down := alarm.HostDown.Raise(alarm.About{Host: "b"}).On("")
	left := time.Now()
	severity := func(state drainState, after time.Duration) string {
		host := knownHost{drainState: state}.afterAbsence(left).afterAbsence(left.Add(after))
		return findings{began: left.Add(after), hosts: map[string]knownHost{"b": host}}.softened(down).Severity
	}
	empty := drainState{Drained: true, Empty: true}
	assert.Equal(t, api.SeverityWarning, severity(empty, time.Minute))
	assert.Equal(t, api.SeverityCritical, severity(empty, holdDrained))
	assert.Equal(t, api.SeverityCritical, severity(drainState{Drained: true}, time.Minute))
	assert.Equal(t, api.SeverityCritical, severity(drainState{}, time.Minute))
}
