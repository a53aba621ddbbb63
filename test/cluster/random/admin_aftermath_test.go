package random

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

func TestAdministratorContinuesWithWhatCommandsLeave(t *testing.T) {
	suite.Ordinary(t)
	for sequence, want := range map[string]string{
		"2,backup.restore.prune:2":      "is a verified copy",
		"4,backup.restore.prune:4":      "vg.evacuate",
		"2,backup.restore.keep-disks:1": "with its present data",
		"3,guest.delete.rescue:1":       "it is an independent disk",
	} {
		s, err := admin.ParseSequence(sequence)
		require.NoError(t, err)
		story, err := administer(t, s, admin.Tally{})
		require.NoError(t, err, story)
		assert.Contains(t, story, want)
	}
}
