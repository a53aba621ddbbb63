package random

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

func TestAdministratorReplacesTemplates(t *testing.T) {
	suite.Ordinary(t)
	actions := strings.Fields(`volume.export volume.import volume.export volume.import volume.create volume.import guest.create
		guest.migrate volume.prune vg.evacuate volume.import volume.delete guest.create volume.template guest.migrate volume.prune`)
	replacements := 0
	for seed := 1; seed <= 4; seed++ {
		text := fmt.Sprint(seed)
		for i, action := range actions {
			text += fmt.Sprintf(",%s:%d", action, 50*seed+i)
		}
		s, err := admin.ParseSequence(text)
		require.NoError(t, err)
		story, err := administer(t, s, admin.Tally{})
		require.NoError(t, err, story)
		replacements += strings.Count(story, "it replaces the template")
	}
	assert.Positive(t, replacements)
}
