package guest

import (
	"sync/atomic"
	"testing"
	"time"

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
