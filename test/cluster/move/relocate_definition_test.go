package move

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// fixedDefinitions is a libvirt that changes no disk of a definition.
type fixedDefinitions struct{ deps.Virt }

func (fixedDefinitions) RedefineDisk(context.Context, string, string, rpc.DiskSource, rpc.DiskSource) error {
	return errors.New("read-only file system")
}

func TestRelocationFailsIfADefinitionCannotFollow(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.RedefineVM1(cluster.Disk{Path: "vm1", Extra: "<readonly/>"})
	r.Adapt = func(_ *cluster.Host, d *deps.Deps) { d.Virt = fixedDefinitions{d.Virt} }

	args := api.RelocateArgs{Volume: "vg_san/vm1", FromVG: "vg_san", ToVG: "vg_two"}
	reason := r.MustAsk(r.A, api.KindVolumeRelocate, args).EndsAs(command.NotDone)
	assert.Contains(t, reason, "guest vm1 on kvm-a cannot start until disk vda is changed to /dev/vg_two/vm1")
	assert.Equal(t, rig.Pattern(), r.Content("vg_two/vm1"))
}
