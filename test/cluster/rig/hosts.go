package rig

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/test/cluster"
)

// BootA brings host a back after a power cut, in both volume groups.
func (r *Rig) BootA() {
	r.T.Helper()
	r.A.Boot()
	require.NoError(r.T, r.A.LVM.LockStart("vg_two"))
}

// WebhookTarget adds a webhook whose URL and header are secret.
var WebhookTarget = api.NotifySetRequest{
	Name: "chat", Webhook: &api.WebhookSettings{URL: "http://localhost/secret", Headers: map[string]string{"Token": "secret"}},
}

// ProblemTexts renders problems as the texts of their alarms.
func ProblemTexts(problems []*alarm.Problem) (all []string) {
	for _, a := range alarm.Render("", problems...) {
		all = append(all, alarm.Text(a))
	}
	return all
}

// NewWithHA is a NewRegistered in which vm1 runs on kvm-a with automatic restart.
func NewWithHA(t *testing.T, a api.HAArgs) (r *Rig, c *cluster.Host) {
	t.Helper()
	r, c = NewRegistered(t)
	r.StartOn(r.A)
	a.Guest = "vm1"
	r.SucceedsOn(r.A, api.KindHAEnable, a)
	r.Sync()
	return r, c
}

// Supervise lets time pass for the registries and supervisors.
func (r *Rig) Supervise(d time.Duration) {
	const step = 10 * time.Second
	for ; d > 0; d -= step {
		for _, name := range cluster.SortedKeys(r.Cluster.Hosts) {
			if d := r.Cluster.Hosts[name].Daemon(); d != nil {
				d.Engine.Kick()
				d.Node.Registry.Flush(ctx)
				d.Node.Supervisor.Pass(ctx)
			}
		}
		r.Cluster.Advance(step)
	}
}

// Restarted lets time pass until vm1 runs, and returns its host.
func (r *Rig) Restarted() *cluster.Host {
	r.T.Helper()
	for end := time.Now().Add(cluster.Patience); r.RunningHost() == nil; r.Supervise(time.Second) {
		require.True(r.T, time.Now().Before(end), "vm1 is not restarted")
	}
	return r.RunningHost()
}

// HAStatus returns a host's view of the first registered guest.
func (r *Rig) HAStatus(h *cluster.Host) api.ClusterGuest {
	survey := func(ctx context.Context, hosts []string, guests ...placement.Guest) placement.Survey {
		return h.Node().Deps().Placement().Survey(ctx, h.Node().Peers, hosts, guests...)
	}
	return ha.Overview(ctx, h.Node().Registry, api.GuestDirectory{}, survey, ha.Scope{}).Guests[0]
}

// AddDeadHost adds kvm-x, which has joined the lockspaces, and left them again.
func (r *Rig) AddDeadHost() {
	h, err := r.Cluster.SAN.AddHost("kvm-x")
	require.NoError(r.T, err)
	r.A.Engine().Survey(ctx)
	for _, vg := range r.A.Engine().KnownVGs() {
		require.NoError(r.T, h.LockStop(vg))
	}
}

// PutFile writes a file below the root of a host.
func (r *Rig) PutFile(h *cluster.Host, path, content string) {
	r.T.Helper()
	require.NoError(r.T, os.MkdirAll(filepath.Dir(h.Dir+path), 0o700))
	require.NoError(r.T, os.WriteFile(h.Dir+path, []byte(content), 0o600))
}

// Expire lets the leases of a silent host be freed.
func (r *Rig) Expire() { r.Cluster.Advance(200e9) }

// SetMemory sets the available memory of a host. Each guest needs 48 MiB.
func (r *Rig) SetMemory(h *cluster.Host, mib int) {
	require.NoError(r.T, os.MkdirAll(filepath.Join(h.Dir, "proc"), 0o755))
	require.NoError(r.T, os.WriteFile(filepath.Join(h.Dir, "proc/meminfo"), fmt.Appendf(nil, "MemAvailable: %d kB\n", mib<<10), 0o600))
}

// ProblemsOf returns the problems in the status of a host, one in each line.
func ProblemsOf(h *cluster.Host) string { return strings.Join(h.Engine().Status(ctx).Problems, "\n") }
