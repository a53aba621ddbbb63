package rig

import (
	"context"
	"sync/atomic"

	"virtlvm/internal/api"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
)

// Silence implements admin.SilentDriver.
func (s *AdminSim) Silence(host string) {
	if host != "" { // the simulation has no task for that
		s.Cluster.Hosts[host].Node().Profiles.Pass(ctx)
	}
	s.Cluster.Cut.Set(func(from, to, _ string) bool { return from == host || to == host })
}

// Race implements admin.SilentDriver.
func (s *AdminSim) Race(r admin.Request, point int, meddle func()) api.Command {
	reached, resume := make(chan struct{}), make(chan struct{})
	var points atomic.Int64
	s.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		if d.Host.Name == r.Host && p.Kind == "change" && points.Add(1) == int64(point) {
			close(reached)
			<-resume
		}
	})
	defer s.Cluster.At.Set(nil)

	ended := make(chan api.Command, 1)
	go func() {
		defer close(ended)
		ended <- s.Submit(r.Host, r.Kind, r.Args)
	}()
	select {
	case c := <-ended:
		close(resume)
		return c
	case <-reached:
	}
	func() {
		defer close(resume) // also after a violation
		meddle()
	}()
	return <-ended
}
