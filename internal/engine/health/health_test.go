package health

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/enginetest"
)

func TestProblemsAreClearedByTopic(t *testing.T) {
	b := NewBoard(enginetest.NewHost().Env)
	b.SetVG("a", errors.New("stuck"))
	for _, topic := range []string{"guest b", "guest a", "database"} {
		b.Set(topic, alarm.Locks.Raise(alarm.About{Detail: topic, Remedy: "r"}))
	}
	b.ClearExcept("guest ", map[string]bool{"guest b": true})
	assert.Equal(t, []string{
		"the lock manager cannot be queried: database; r", "the lock manager cannot be queried: guest b; r",
		b.env.Host + " cannot use volume group a: stuck",
	}, b.Problems())
	b.PruneVGs(nil)
	b.Set("database", nil)
	assert.Equal(t, []string{"the lock manager cannot be queried: guest b; r"}, b.Problems())
}

func TestPendingVolumeKeepsItsStartTime(t *testing.T) {
	b, v := NewBoard(enginetest.NewHost().Env), enginetest.Volume("a")
	b.SetFailure([]model.Volume{v}, errors.New("open"))
	assert.Empty(t, b.Pending())
	for _, at := range []int64{1, 2} {
		b.SetPending(v.ID, api.Unwanted{Volume: v.Name(), Since: time.Unix(at, 0)}, nil)
	}
	assert.Equal(t, []api.Unwanted{{Volume: "vg/a", Since: time.Unix(1, 0), Reason: "open", Failed: b.env.Now()}}, b.Pending())
	b.CountPass()
	b.PruneVolumes(nil)
	assert.Empty(t, b.volumes)
	b.CountPass()
	passes, _ := b.Counters()
	assert.Equal(t, map[string]int{"pending": 1, "ok": 1}, passes)
}

func TestEventsNameTheirGuestOrHost(t *testing.T) {
	b := NewBoard(enginetest.NewHost().Env)
	var about []string
	b.Record = func(e api.LogEntry) { about = append(about, fmt.Sprint(e.Guests, e.Hosts)) }
	b.Event(api.EventHost, "kvm-b", "")
	b.Event(api.EventGuest, "web", "")
	b.Event(api.EventGuest, "vg/web", "")
	b.Event(api.EventDeactivated, "vg", "")
	require.Zero(t, b.LastHandmade())
	b.Event(api.EventActivated, "vg", "")
	assert.NotZero(t, b.LastHandmade())
	assert.Equal(t, []string{"[] [kvm-b]", "[web] []", "[] []", "[] []", "[] []"}, about)
}
