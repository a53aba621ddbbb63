package ha

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
)

// reserving is a cluster whose leases never expire. Its host a is dead only when it has been fenced.
type reserving struct {
	*cluster
	fenced bool
}

func (r *reserving) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	table, err := r.cluster.Hosts(ctx, vg)
	if !r.fenced {
		table[1] = lease.Host{Name: "a", State: model.HostFail, NoTimeout: true}
	}
	return table, err
}

func TestLeasesThatNeverExpireGetALockRequest(t *testing.T) {
	c := &reserving{cluster: &cluster{}}
	c.add("one", 0, "b")
	c.add("two", 0, "b")
	s, run := c.supervisor()
	s.Registry = c
	requests := 0
	mayFence := false
	s.RequestLock = func(context.Context, model.Volume) error {
		requests++
		c.fenced = mayFence
		return errors.New("locked by another host")
	}

	run(time.Minute)
	assert.Empty(t, c.started)
	assert.Equal(t, 6, requests, "one for the host in each pause, not one for each guest")
	table, _ := c.Hosts(t.Context(), "")
	assert.Contains(t, tables{"": table}.guests(c.entries)[0].detail(nil), "do not expire")

	mayFence = true
	run(time.Minute)
	assert.ElementsMatch(t, []string{"one", "two"}, c.started)
}
