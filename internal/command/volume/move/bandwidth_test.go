package move

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/command/shared/managedlv"
)

func TestMirrorsShareTheBandwidth(t *testing.T) {
	plan := movePlan{Bandwidth: 120, Disks: make([]moveDisk, 2)}
	assert.EqualValues(t, 60*managedlv.Mebibyte-1, plan.mirrorBandwidth())

	plan.Relocation = &relocation{Images: make([]image, 3)}
	assert.EqualValues(t, 40*managedlv.Mebibyte-1, plan.mirrorBandwidth())

	plan.Bandwidth = 0
	assert.Zero(t, plan.mirrorBandwidth())
	assert.Zero(t, plan.jobBandwidth())
}
