package rig

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/test/cluster"
)

// Manager is the commands' part of a daemon, with the real kinds.
type Manager struct {
	*command.Manager
	End func()
}

type noHosts struct{}

func (noHosts) Generation(context.Context, string) string { return "1" }

func (noHosts) Dead(context.Context, string, string) bool { return false }

// Manage starts a command manager on kvm-a, whose timers run 50 times as fast.
func (r *Rig) Manage() *Manager {
	r.T.Helper()
	return r.ManageOn(r.A, r.A.Daemon().Peers(), func(d time.Duration) <-chan time.Time { return time.After(d / 50) })
}

// ManageOn is manage for any host whose daemon runs.
func (r *Rig) ManageOn(h *cluster.Host, others api.Caller, after func(time.Duration) <-chan time.Time) *Manager {
	r.T.Helper()
	d := h.Daemon()
	d.Node.RenewCommands(func(o *command.Options) {
		o.Kinds, o.Now, o.After = all.All(r.Deps(d, r.Kill)), time.Now, after
		if r.sim == nil {
			o.Peers, o.Hosts = others, noHosts{}
		}
	})
	m := d.Node.Commands()
	require.NoError(r.T, m.Resume(ctx))
	within, cancel := context.WithCancel(r.Cluster.Traced(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.Run(within)
	}()
	return &Manager{m, func() { cancel(); <-done }}
}

// Ask submits a command, and requires that it is accepted.
func (m *Manager) Ask(t *testing.T, kind string, args any) api.Command {
	t.Helper()
	doc, err := json.Marshal(args)
	require.NoError(t, err)
	c, err := m.Request(ctx, api.CommandRequest{Kind: kind, Args: doc}, "operator uid 0")
	require.NoError(t, err)
	return c
}

// Until waits until a command has a state, and returns it.
func (m *Manager) Until(t *testing.T, id int64, state model.CommandState) api.Command {
	t.Helper()
	var c api.Command
	require.Eventually(t, func() bool {
		var err error
		c, err = m.View(ctx, id, false)
		require.NoError(t, err)
		return c.State == string(state)
	}, time.Minute, 5*time.Millisecond, "%s wanted; %+v", state, &c)
	return c
}

func (m *Manager) dispatch(ctx context.Context, from, path string, body []byte) (any, error) {
	routes := m.PeerRoutes()
	i := slices.IndexFunc(routes, func(r api.PeerRoute) bool { return r.Path == path })
	return routes[i].Handle(ctx, from, func(q any) error { return json.Unmarshal(body, q) })
}
