package clocks

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/hosts"
)

// machine is a host whose clocks a test moves.
type machine struct {
	Guard
	wall    time.Time
	uptime  time.Duration
	offsets hosts.Answers[time.Duration]
}

func newMachine(t *testing.T) *machine {
	m := &machine{wall: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), uptime: time.Hour}
	m.Guard = Guard{
		Host: "kvm-a", BootID: "first", StateDir: t.TempDir(),
		Now:     func() time.Time { return m.wall },
		Uptime:  func() time.Duration { return m.uptime },
		Offsets: func(context.Context) hosts.Answers[time.Duration] { return m.offsets },
	}
	m.Observe(t.Context())
	return m
}

func (m *machine) live(d time.Duration) {
	m.wall = m.wall.Add(d)
	m.uptime += d
}

func (m *machine) since(t *testing.T, event time.Time) time.Duration {
	t.Helper()
	reading, err := m.Read(t.Context())
	require.NoError(t, err)
	return reading.Since(event)
}

func TestALoneHostCountsOnlyTheTimeThatItHasLived(t *testing.T) {
	m := newMachine(t)
	event := m.wall
	m.live(api.Day)
	assert.Equal(t, api.Day, m.since(t, event))
	assert.Equal(t, api.Day, m.since(t, event.Add(-30*api.Day)), "the time before the first reading")

	m.wall = m.wall.Add(365 * api.Day)
	assert.Equal(t, api.Day, m.since(t, event), "a jump")
	later := m.wall
	m.live(api.Day)
	assert.Equal(t, 2*api.Day, m.since(t, event))
	assert.Equal(t, api.Day, m.since(t, later), "the jump does not delay what follows it")

	m.BootID = "second"
	m.wall = m.wall.Add(90 * api.Day)
	m.uptime = time.Hour
	assert.Equal(t, 2*api.Day+time.Hour, m.since(t, event), "a jump across a reboot")
}

func TestACorrectedJumpDelaysNothingLater(t *testing.T) {
	m := newMachine(t)
	event := m.wall
	m.wall = m.wall.Add(365 * api.Day)
	m.Observe(t.Context())
	m.wall = event
	m.Observe(t.Context())
	m.live(7 * api.Day)
	assert.Equal(t, 7*api.Day, m.since(t, event))
}

func TestASecondHostConfirmsAJumpUnlessAThirdDisagrees(t *testing.T) {
	m := newMachine(t)
	event := m.wall
	m.wall = m.wall.Add(10 * api.Day)
	m.offsets = hosts.Answers[time.Duration]{{Host: "kvm-b", Value: time.Second}, {Host: "kvm-c", Value: -10 * api.Day}}
	_, err := m.Read(t.Context())
	require.ErrorContains(t, err, "the clocks of kvm-a and kvm-c differ")

	agreeing := m.offsets[:1]
	m.offsets = nil
	assert.Zero(t, m.since(t, event))
	m.offsets = agreeing
	assert.Equal(t, 10*api.Day, m.since(t, event))
	m.offsets = nil
	assert.Equal(t, 10*api.Day, m.since(t, event), "the confirmation lasts")
}

func TestADamagedFileMakesAllEarlierTimeAGap(t *testing.T) {
	m := newMachine(t)
	event := m.wall
	m.live(api.Day)
	require.NoError(t, os.WriteFile(m.file().Path, []byte("{"), 0o600))
	assert.Zero(t, m.since(t, event))
}

func TestLatestFollowsTheClockThatIsAhead(t *testing.T) {
	m := newMachine(t)
	m.offsets = hosts.Answers[time.Duration]{{Host: "kvm-b", Value: -api.Day}, {Host: "kvm-c", Value: 2 * api.Day}}
	assert.Equal(t, m.wall.Add(2*api.Day), m.Latest(t.Context()))
}
