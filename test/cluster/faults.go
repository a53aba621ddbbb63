package cluster

import (
	"context"

	"virtlvm/internal/cluster/record"
)

// LVMQuery is the name of all calls that read volumes, devices or locks.
const LVMQuery = "LVM query"

// Traced returns a context for commands, whose programs are noted and whose calls can fail through Fault.
func (c *Cluster) Traced(ctx context.Context) context.Context {
	return record.WithFaults(context.WithValue(ctx, TracedKey{}, true), c.FaultOf)
}

// FaultOf returns the error with which a call fails, without having any effect. The daemons' loops are exempt.
func (c *Cluster) FaultOf(ctx context.Context, what string) error {
	fault := c.Fault.Get()
	if fault == nil || ctx.Value(TracedKey{}) == nil {
		return nil
	}
	return fault(what)
}
