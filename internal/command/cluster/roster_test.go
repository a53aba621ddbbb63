package cluster

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHasStartedSince(t *testing.T) {
	const (
		ofRelease06 = `{"name":"vm1","host":"kvm-a","time":"2027-01-09T12:00:00Z"}`
		withStarts  = `{"name":"vm1","host":"kvm-a","time":"2027-01-09T12:00:00Z","starts":{"kvm-a":"2027-01-09T13:00:00Z"}}`
	)
	at := func(host string, hour int) map[string]time.Time {
		return map[string]time.Time{host: time.Date(2027, 1, 9, hour, 0, 0, 0, time.UTC)}
	}
	for name, tt := range map[string]struct {
		entry  string
		starts map[string]time.Time
		want   bool
	}{
		"0.6.0, no start is known":             {ofRelease06, nil, false},
		"0.6.0, an earlier start":              {ofRelease06, at(inRecord, 11), false},
		"0.6.0, a later start":                 {ofRelease06, at(inRecord, 13), true},
		"the same start, by a fast clock":      {withStarts, at("kvm-a", 13), false},
		"another start, by a reset clock":      {withStarts, at("kvm-a", 1), true},
		"the first start on another host":      {withStarts, at("kvm-b", 14), true},
		"an old start on a host that was down": {withStarts, at("kvm-b", 9), false},
	} {
		var g stoppedGuest
		require.NoError(t, json.Unmarshal([]byte(tt.entry), &g))
		assert.Equal(t, tt.want, g.hasStartedSince(tt.starts), name)
	}
}
