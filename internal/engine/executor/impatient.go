package executor

import (
	"context"
	"time"

	"virtlvm/internal/api"
)

const (
	// probeAfter is how long an impatient call waits before it asks whether the host is there at all.
	probeAfter = 250 * time.Millisecond
	// probeTimeout is how long a host has to answer that.
	probeTimeout = 1500 * time.Millisecond
)

// Impatient returns a Remote for calls that libvirt waits for, and that can do without an absent host. A call still waits for
// a host that is merely slow, but fails within two seconds if the host does not answer a greeting either.
func (rm *Remote) Impatient() *Remote {
	if !rm.Configured() {
		return rm
	}
	return &Remote{Env: rm.Env, Peers: api.CallerFunc(rm.callUnlessAbsent)}
}

func (rm *Remote) callUnlessAbsent(ctx context.Context, host, path string, in, out any) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probe := time.AfterFunc(probeAfter, func() {
		probing, done := context.WithTimeout(rm.Branch(ctx, "greets "+host), probeTimeout)
		defer done()
		if err := api.CallHello.Send(probing, rm.Peers, host, api.None{}); err != nil && !api.Answered(err) {
			cancel()
		}
	})
	defer probe.Stop()
	return rm.Peers.Call(ctx, host, path, in, out)
}
