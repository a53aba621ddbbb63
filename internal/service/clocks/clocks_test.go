package clocks

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// agent is that of one guest. It fails its first requests.
type agent struct {
	now             time.Time
	lag             time.Duration
	failures        int
	reads, settings int
}

func (a *agent) GuestTime(context.Context, string) (time.Time, error) {
	a.reads++
	if a.reads <= a.failures {
		return time.Time{}, errors.New("the file systems are frozen")
	}
	return a.now.Add(-a.lag), nil
}

func (a *agent) SetGuestTime(context.Context, string) error {
	a.settings++
	return nil
}

func TestClockIsSetOnlyIfItLags(t *testing.T) {
	for name, tt := range map[string]struct {
		agent           agent
		isAbsent        bool
		reads, settings int
	}{
		"long pause":    {agent: agent{lag: time.Hour}, reads: 1, settings: 1},
		"short pause":   {agent: agent{lag: time.Second}, reads: 1},
		"ahead":         {agent: agent{lag: -time.Hour}, reads: 1},
		"frozen":        {agent: agent{lag: time.Hour, failures: 2}, reads: 3, settings: 1},
		"never answers": {agent: agent{lag: time.Hour, failures: 100}, reads: attempts},
		"no agent":      {agent: agent{lag: time.Hour}, isAbsent: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := &tt.agent
			s := &Setter{Agents: a, HasAgent: func(string) bool { return !tt.isAbsent }, Now: func() time.Time { return a.now }}
			s.Pass(t.Context())
			s.Resumed("uuid")
			assert.Zero(t, a.reads, "the event does not wait for the agent")
			for range 10 {
				s.Pass(t.Context())
			}
			assert.Equal(t, tt.reads, a.reads)
			assert.Equal(t, tt.settings, a.settings)
			assert.Empty(t, s.remaining)
		})
	}
}
