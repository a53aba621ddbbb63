package alarms

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
)

// joined is sanlock's status at a time in seconds, with the lockspaces of some VGs.
func joined(at int64, vgs ...string) lease.Daemon {
	sanlock := lease.Daemon{Running: true, Monotonic: at, Spaces: map[string]lease.Space{}}
	for _, vg := range vgs {
		sanlock.Spaces[vg] = lease.Space{}
	}
	return sanlock
}

func TestVanishedVGOutlastsASilentSanlock(t *testing.T) {
	local := Local{SurveyInterval: time.Minute}
	assert.Empty(t, local.vanished([]api.VG{{Name: "vg"}}, joined(100, "vg")))
	assert.Empty(t, local.vanished(nil, lease.Daemon{}))
	assert.Equal(t, []string{"vg"}, local.vanished(nil, joined(110, "vg")))
}

func TestVanishedVGIsFoundByANewDaemon(t *testing.T) {
	local := Local{SurveyInterval: time.Minute}
	assert.Empty(t, local.vanished(nil, joined(100, "vg")))
	assert.Empty(t, local.vanished(nil, joined(220, "vg")), "a new VG may await a postponed survey")
	assert.Equal(t, []string{"vg"}, local.vanished(nil, joined(280, "vg")))
	assert.Empty(t, local.vanished([]api.VG{{Name: "vg"}}, joined(290, "vg")))
}

func TestRemovedVGHasNotVanished(t *testing.T) {
	local := Local{SurveyInterval: time.Minute}
	assert.Empty(t, local.vanished([]api.VG{{Name: "vg"}}, joined(100, "vg")))
	assert.Empty(t, local.vanished(nil, joined(110)))
	assert.Empty(t, local.vanished(nil, joined(120, "vg")), "a new VG has taken its name")
}
