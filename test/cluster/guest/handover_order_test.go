package guest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestDelayedHandoverDoesNotOutrankALaterRun(t *testing.T) {
	suite.Ordinary(t)
	r := withStateOnBoth(t)
	missHandovers(r)
	runWithState(r, r.B, "second")

	var isDelayed atomic.Bool
	sent, deliver := make(chan struct{}), make(chan struct{})
	r.Cluster.Cut.Set(func(from, _, path string) bool {
		if from == "kvm-b" && path == "/v1/peer/registry/handover" && isDelayed.CompareAndSwap(false, true) {
			close(sent)
			<-deliver
		}
		return false
	})
	handed := make(chan struct{})
	go func() {
		defer close(handed)
		r.B.Node().Registry.States().HandOverAll(ctx)
	}()
	<-sent
	runWithState(r, r.A, "third")
	time.Sleep(1500 * time.Millisecond)
	close(deliver)
	<-handed

	r.B.StopDaemon()
	r.StartOn(r.A)
	assertState(r, r.A, "third")
}

func TestReturningHostLeavesANewerHandover(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t, "kvm-c")
	c := r.Cluster.Hosts["kvm-c"]
	cluster.Define(t, c, "vm1", 1, cluster.Disk{Path: "vm1"})
	for _, h := range []*cluster.Host{r.A, r.B, c} {
		r.ExtendVM1(h, "<nvram>"+rig.ColdNVRAM+"</nvram>", rig.EmulatedTPM(""))
		r.PutFile(h, "/usr/bin/swtpm", "")
	}
	runWithState(r, r.B, "first")
	r.Cluster.Cut.Set(func(from, to, _ string) bool { return from == "kvm-b" || to == "kvm-b" })
	runWithState(r, r.A, "second")

	r.Cluster.Cut.Set(nil)
	r.B.Node().Registry.States().HandOverAll(ctx)
	r.A.StopDaemon()
	require.NoError(t, c.Virt.Start(ctx, "vm1"))
	assertState(r, c, "second")
}
