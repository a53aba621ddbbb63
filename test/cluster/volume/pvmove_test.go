package volume

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestPVMoveSaysThatItCouldNotAbort(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "vm2", Size: rig.Size, Moving: true})
	require.NoError(t, err)
	cluster.Define(t, r.B, "vm2", 2, cluster.Disk{Path: "vm2"})
	require.NoError(t, r.B.Virt.Start(ctx, "vm2"))
	plan, err := json.Marshal(api.PVMoveArgs{Volume: "vg_san/vm2", PV: r.LUN("vg_san").PV.UUID})
	require.NoError(t, err)

	verdict, err := r.Kind(r.A, api.KindVolumePVMove).Finish(ctx, command.Command{Key: "pvmove", Args: plan, Plan: plan}, command.Status{})

	require.NoError(t, err)
	assert.Equal(t, command.NotDone, verdict.Outcome)
	assert.Contains(t, verdict.Reason, "LVM may continue it")
}
