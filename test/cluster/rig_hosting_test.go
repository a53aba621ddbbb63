package cluster

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// hostingRig has three hosts with command managers. kvm-b has room for two guests and kvm-c for one.
type hostingRig struct {
	*rig
	third *Host
	on    map[*Host]*manager
}

// newHostingRig starts the guests on kvm-a. Only vm1 is also defined elsewhere.
func newHostingRig(t *testing.T, running ...string) *hostingRig {
	r := &hostingRig{rig: newRig(t, "kvm-c"), on: map[*Host]*manager{}}
	r.third = r.c.Hosts["kvm-c"]
	for h, mib := range map[*Host]int{r.a: 200, r.b: 100, r.third: 60} {
		r.setMemory(h, mib)
		r.startManager(h)
	}
	for i, name := range running {
		if name != "vm1" {
			r.volume("vg_san", name, rigSize)
			define(t, r.a, name, 10+i, Disk{Path: name})
		}
		require.NoError(t, r.a.Virt.Start(ctx, name))
	}
	settled(t, r.a)
	return r
}

func (r *hostingRig) startManager(h *Host) {
	r.on[h] = r.manageOn(h, h.Daemon().Peers(), func(d time.Duration) <-chan time.Time { return time.After(d / 50) })
	r.t.Cleanup(r.on[h].stop)
}

func (r *hostingRig) await(h *Host, id int64) (c api.Command) {
	r.t.Helper()
	require.Eventually(r.t, func() bool {
		c, _ = r.on[h].View(ctx, id, true)
		return model.CommandState(c.State).Final()
	}, 2*time.Minute, 10*time.Millisecond, "%+v", &c)
	return c
}

// do submits a command on a host and returns its outcome, "failed: ERROR" or "refused: ERROR".
func (r *hostingRig) do(h *Host, kind string, args any) string {
	r.t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(r.t, err)
	c, err := r.on[h].Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
	if err != nil {
		return "refused: " + err.Error()
	}
	if c = r.await(h, c.ID); c.Error != "" {
		return "failed: " + c.Error
	}
	return c.Outcome
}
