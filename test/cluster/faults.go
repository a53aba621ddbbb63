package cluster

import (
	"context"

	"virtlvm/internal/cluster/record"
)

// lvmQuery is the name of all calls that read volumes, devices or locks.
const lvmQuery = "LVM query"

// traced returns a context for commands, whose programs are noted and whose calls can fail through Fault.
func (c *Cluster) traced(ctx context.Context) context.Context {
	return record.WithFaults(context.WithValue(ctx, tracedKey{}, true), c.fault)
}

// fault returns the error with which a call fails, without having any effect. The daemons' loops are exempt.
func (c *Cluster) fault(ctx context.Context, what string) error {
	fault := c.Fault.Get()
	if fault == nil || ctx.Value(tracedKey{}) == nil {
		return nil
	}
	return fault(what)
}
