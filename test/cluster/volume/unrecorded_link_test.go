package volume

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func TestAPullWithoutALinkIsCancelled(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.ChangeLV("--deltag", m.LookUp("vg_san/top").TagsWith(model.TagLink)[0], "vg_san/top")
	cluster.AddFault(t, m.Cluster, san.Fault{Kind: san.FaultExit, Tool: "lvchange", Match: "--addtag", Stderr: "metadata too large"})
	var cancelled atomic.Bool
	m.A.AbortBlockJob.Set(func(ctx context.Context, _, target string) error {
		defer cancelled.Store(true)
		return m.A.Virt.AbortCopy(ctx, "vm1", target)
	})
	m.SetPower(true)

	require.NoError(t, m.A.Virt.StartPull(ctx, "vm1", "vda"))
	require.Eventually(t, func() bool {
		m.A.Engine().Kick()
		return cancelled.Load()
	}, cluster.Patience, 10*time.Millisecond)
	runsWith(m, m.A, 2)
}
