package outage

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// The simulated sanlock does not behave like this.
func TestAHostWithoutStorageBlamesNoOther(t *testing.T) {
	monotonic := 1000 * time.Second
	w := New(Options{
		Host: "kvm-a", Now: func() time.Time { return began.Add(monotonic) }, Monotonic: func() time.Duration { return monotonic },
	})
	poll := func(ownRenewal int, other model.HostState) []string {
		return w.noteLeases(map[string][]lease.Host{"vg": {
			{Name: "kvm-a", Self: true, State: model.HostLive, LastLive: ownRenewal, IOTimeout: 10},
			{Name: "kvm-b", State: other, LastLive: 1000, IOTimeout: 10},
		}})
	}
	assert.Empty(t, poll(1000, model.HostLive))
	monotonic += 81 * time.Second
	assert.Empty(t, poll(1000, model.HostFail))
	assert.Equal(t, []string{"kvm-b"}, poll(1080, model.HostFail))
}
