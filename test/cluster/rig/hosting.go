package rig

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
)

// HostingRig has three hosts with command managers. kvm-b has room for two guests and kvm-c for one.
type HostingRig struct {
	*Rig
	Third *cluster.Host
	On    map[*cluster.Host]*Manager
}

// NewHostingRig starts the guests on kvm-a. Only vm1 is also defined elsewhere.
func NewHostingRig(t *testing.T, running ...string) *HostingRig {
	r := &HostingRig{Rig: New(t, "kvm-c"), On: map[*cluster.Host]*Manager{}}
	r.Third = r.Cluster.Hosts["kvm-c"]
	for h, mib := range map[*cluster.Host]int{r.A: 200, r.B: 100, r.Third: 60} {
		r.SetMemory(h, mib)
		r.StartManager(h)
	}
	for i, name := range running {
		if name != "vm1" {
			r.AddVolume("vg_san", name, Size)
			cluster.Define(t, r.A, name, 10+i, cluster.Disk{Path: name})
		}
		require.NoError(t, r.A.Virt.Start(ctx, name))
	}
	cluster.AwaitSettled(t, r.A)
	return r
}

// StartManager starts the command manager of a host.
func (r *HostingRig) StartManager(h *cluster.Host) {
	r.On[h] = r.ManageOn(h, h.Daemon().Peers(), func(d time.Duration) <-chan time.Time { return time.After(d / 50) })
	r.T.Cleanup(r.On[h].End)
}

// Await waits until a command has ended, and returns it.
func (r *HostingRig) Await(h *cluster.Host, id int64) (c api.Command) {
	r.T.Helper()
	require.Eventually(r.T, func() bool {
		c, _ = r.On[h].View(ctx, id, true)
		return model.CommandState(c.State).Final()
	}, 2*time.Minute, 10*time.Millisecond, "%+v", &c)
	return c
}

// Do submits a command on a host and returns its outcome, "failed: ERROR" or "refused: ERROR".
func (r *HostingRig) Do(h *cluster.Host, kind string, args any) string {
	r.T.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.T, err)
	c, err := r.On[h].Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
	if err != nil {
		return "refused: " + err.Error()
	}
	if c = r.Await(h, c.ID); c.Error != "" {
		return "failed: " + c.Error
	}
	return c.Outcome
}
