package guest

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestGuestCreateNamesAHostThatHasNotCheckedTheHardware(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	r.Cluster.Cut.Set(func(_, to, path string) bool { return to == "kvm-b" && path == "/v1/peer/placement/hardware" })
	assert.Contains(t, r.Completes(api.KindGuestCreate, rig.CreateArgs()), "kvm-b may be unable to run the guest")
}
