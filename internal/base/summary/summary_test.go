package summary

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestMigrationSummary(t *testing.T) {
	side := func(state string, steps ...string) api.HandoffSide {
		s := api.HandoffSide{State: state}
		for _, step := range steps {
			s.Steps = append(s.Steps, api.HandoffStep{Step: step})
		}
		return s
	}
	for want, m := range map[string]api.Migration{
		"in progress":                            {Source: side(api.HandoffUnderWay), Destination: side(api.HandoffUnknown)},
		"completed":                              {Source: side(api.HandoffUnknown), Destination: side("exclusive", "switched", "exclusive")},
		"completed; the guest has since stopped": {Source: side("released", "gone", "released"), Destination: side("released", "taken", "switched", "released")},
		"ended; the guest has stopped on both hosts":             {Source: side("released", "gone", "released"), Destination: side("released", "taken", "failed", "released")},
		"failed; the source holds the volumes exclusively again": {Source: side("exclusive", "taken back", "exclusive"), Destination: side("released", "taken", "failed", "released")},
		"failed":                         {Source: side(api.HandoffUnknown), Destination: side("released", "taken", "failed", "released")},
		"refused; nothing was changed":   {Source: side("refused", "refused"), Destination: side("refused", "refused")},
		"only the definition was copied": {Source: side("nothing lent"), Destination: side("nothing lent")},
		"result unknown":                 {Source: side("released", "gone", "released"), Destination: side(api.HandoffUnknown)},
	} {
		assert.Equal(t, want, migrationSummary(m))
	}
}
