package random

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// TestRemedies pastes the commands that the random administrator finds in refusals and alarms.
func TestRemedies(t *testing.T) {
	suite.Ordinary(t)
	var all admin.Remedies
	for seed := *adminSeed; seed < *adminSeed+sequenceCount(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			var found admin.Remedies
			story, err := onSimulatedHosts(t, seed, func(sim *rig.AdminSim, site admin.Site) error {
				return admin.FollowRemedies(sim, site, seed, &found)
			})
			all.Ran = append(all.Ran, found.Ran...)
			all.Wrong = append(all.Wrong, found.Wrong...)
			require.NoError(t, err, story)
			requireRight(t, found, story)
		})
	}
	t.Logf("%d remedies ran, and %d were wrong", len(all.Ran), len(all.Wrong))
}

// TestUsualMistakes checks that each usual mistake is refused with a remedy that works.
func TestUsualMistakes(t *testing.T) {
	suite.Ordinary(t)
	for _, name := range admin.Mistakes() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var found admin.Remedies
			var refusal string
			story, err := onSimulatedHosts(t, 1, func(sim *rig.AdminSim, site admin.Site) (err error) {
				refusal, err = admin.MakeMistake(sim, site, name, &found)
				return err
			})
			require.NoError(t, err, story)
			requireRight(t, found, story)
			assert.NotEmpty(t, found.Ran, "the refusal names no command: %s", refusal)
			t.Logf("%s%q", refusal, found.Ran)
		})
	}
}

func requireRight(t *testing.T, found admin.Remedies, story string) {
	t.Helper()
	if *rig.ShowStory {
		t.Log(story)
	}
	if len(found.Wrong) > 0 {
		t.Fatalf("wrong remedies (-sim.story prints all steps):\n%s", strings.Join(found.Wrong, "\n"))
	}
}
