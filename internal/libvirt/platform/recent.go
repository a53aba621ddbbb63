package platform

import (
	"context"
	"time"
)

// recentAge spans the plan of a command.
const recentAge = 5 * time.Second

type recentKey struct{}

// Recently returns a context in which a query for the Host may repeat a recent answer. libvirt is slow to describe a host, and
// a drain asks several times for each guest. It is for callers that compare processors and releases of QEMU.
func Recently(ctx context.Context) context.Context { return context.WithValue(ctx, recentKey{}, true) }

// ToleratedAge returns how old the answer to a query for the Host may be.
func ToleratedAge(ctx context.Context) time.Duration {
	if ctx.Value(recentKey{}) == nil {
		return 0
	}
	return recentAge
}
