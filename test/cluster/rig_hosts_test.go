package cluster

import (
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
)

// boot brings host a back after a power cut, in both volume groups.
func (r *rig) boot() {
	r.t.Helper()
	r.a.Boot()
	require.NoError(r.t, r.a.LVM.LockStart("vg_two"))
}

var hookTarget = api.NotifySetRequest{Name: "chat", Webhook: &api.WebhookSettings{URL: "http://localhost/secret", Headers: map[string]string{"Token": "secret"}}}

func texts(problems []*alarm.Problem) (all []string) {
	for _, a := range alarm.Render("", problems...) {
		all = append(all, alarm.Text(a))
	}
	return all
}

// haRig is a registeredRig in which vm1 runs on kvm-a with automatic restart.
func haRig(t *testing.T, a api.HAArgs) (r *rig, c *Host) {
	t.Helper()
	r, c = registeredRig(t)
	r.startOn(r.a)
	a.Guest = "vm1"
	r.succeedsOn(r.a, api.KindHAEnable, a)
	r.sync()
	return r, c
}

// supervise lets time pass for the registries and supervisors.
func (r *rig) supervise(d time.Duration) {
	const step = 10 * time.Second
	for ; d > 0; d -= step {
		for _, name := range sortedKeys(r.c.Hosts) {
			if d := r.c.Hosts[name].Daemon(); d != nil {
				d.engine.Kick()
				d.Node.Registry.Flush(ctx)
				d.Node.Supervisor.Pass(ctx)
			}
		}
		r.c.Advance(step)
	}
}

func (r *rig) restarted() *Host {
	r.t.Helper()
	for end := time.Now().Add(patience); r.runner() == nil; r.supervise(time.Second) {
		require.True(r.t, time.Now().Before(end), "vm1 is not restarted")
	}
	return r.runner()
}

func (r *rig) haStatus(h *Host) api.ClusterGuest {
	return ha.Overview(ctx, h.Node().Registry, api.GuestDirectory{}).Guests[0]
}

// addDeadHost adds kvm-x, which has joined the lockspaces, and left them again.
func (r *rig) addDeadHost() {
	h, err := r.c.SAN.AddHost("kvm-x")
	require.NoError(r.t, err)
	r.a.Engine().Survey(ctx)
	for _, vg := range r.a.Engine().KnownVGs() {
		require.NoError(r.t, h.LockStop(vg))
	}
}

func (r *rig) putFile(h *Host, path, content string) {
	r.t.Helper()
	require.NoError(r.t, os.MkdirAll(filepath.Dir(h.dir+path), 0o700))
	require.NoError(r.t, os.WriteFile(h.dir+path, []byte(content), 0o600))
}

// expire lets the leases of a silent host be freed.
func (r *rig) expire() { r.c.Advance(200e9) }

// setMemory sets the available memory of a host. Each guest needs 48 MiB.
func (r *rig) setMemory(h *Host, mib int) {
	require.NoError(r.t, os.MkdirAll(filepath.Join(h.dir, "proc"), 0o755))
	require.NoError(r.t, os.WriteFile(filepath.Join(h.dir, "proc/meminfo"), fmt.Appendf(nil, "MemAvailable: %d kB\n", mib<<10), 0o600))
}

func problemsOf(h *Host) string { return strings.Join(h.Engine().Status(ctx).Problems, "\n") }
