package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/config"
	"virtlvm/internal/daemon/node"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/service/alarms"
)

// host is kvm-a, in a lockspace with some live hosts and a configuration with others.
func host(t *testing.T, discover bool, live []string, listed ...string) *Daemon {
	t.Helper()
	d := &Daemon{}
	d.Node = &node.Node{System: node.System{Host: "kvm-a", Config: d.config.Load, Log: slog.New(slog.DiscardHandler)}}
	d.Alarms = alarms.New(alarms.Options{Path: filepath.Join(t.TempDir(), "alarms.json"), Now: time.Now})
	cfg := config.Default()
	cfg.Peers.Discover = discover
	for _, name := range listed {
		cfg.Peers.Hosts[name] = "ssh://root@" + name
	}
	d.config.Store(cfg)
	d.live.names, d.live.at = live, time.Now().Add(time.Hour) // it is not read again
	return d
}

func TestWhoIsAPeer(t *testing.T) {
	d := host(t, true, []string{"kvm-a", "kvm-b"}, "kvm-c")
	for name, ok := range map[string]bool{"kvm-b": true, "kvm-c": true, "kvm-x": false, "KVM-B": false, "kvm-b.": false, "": false} {
		err := d.peerAllowed(t.Context(), name)
		if ok {
			require.NoError(t, err, name)
			continue
		}
		require.Error(t, err, name)
		assert.Equal(t, api.KindForbidden, api.KindOf(err), name)
	}
	require.ErrorContains(t, d.peerAllowed(t.Context(), "kvm-a"), "kvm-a is this host's own name")
	assert.EqualError(t, d.peerAllowed(t.Context(), "kvm-x"), "kvm-x is not a live host in any lockspace of kvm-a (live hosts: kvm-a, kvm-b)")
}

// `virtlvm peer test` reaches a host that is not listed as the daemon would.
func TestListPeersTellsOfDiscovery(t *testing.T) {
	for _, discover := range []bool{true, false} {
		d := host(t, discover, nil, "kvm-c")
		d.Engine = engine.New(engine.Deps{Now: time.Now})
		d.peers = d.newPeers(d.Host, d.Log)
		ctx, done := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer done()
		known, err := d.listPeers(ctx)
		require.NoError(t, err)
		assert.Equal(t, discover, known.Discover)
	}
}

// Before its first pass, the daemon waits instead of rejecting a peer or caching a rejection.
func TestWhoIsAPeerIsNotKnownYet(t *testing.T) {
	d := host(t, true, nil)
	d.live.at = time.Time{}
	d.Engine = engine.New(engine.Deps{Now: time.Now})
	ctx, done := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer done()
	err := d.peerAllowed(ctx, "kvm-b")
	require.ErrorContains(t, err, "cannot determine whether kvm-b is a cluster host")
	assert.Equal(t, api.KindLocking, api.KindOf(err))
	require.Error(t, ctx.Err(), "it has waited")
	d.live.names, d.live.at = []string{"kvm-a", "kvm-b"}, time.Now()
	require.NoError(t, d.peerAllowed(t.Context(), "kvm-b"))
}

// If a lockspace is unreadable, membership is unknown rather than denied.
func TestWhoIsAPeerIsKnownInPart(t *testing.T) {
	d := host(t, true, []string{"kvm-a", "kvm-b"})
	d.Engine = engine.New(engine.Deps{Now: time.Now})
	d.live.more = api.NewError(api.KindLocking, "cannot read the hosts of volume group vg_two")
	require.NoError(t, d.peerAllowed(t.Context(), "kvm-b"))
	ctx, done := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer done()
	err := d.peerAllowed(ctx, "kvm-x")
	require.EqualError(t, err, "cannot determine whether kvm-x is a cluster host: cannot read the hosts of volume group vg_two")
	assert.Equal(t, api.KindLocking, api.KindOf(err))
	assert.Empty(t, d.alone(t.Context()))
}

// lockspace is sanlock's view of vg_san.
type lockspace struct {
	env.Leases
	hosts []string
	read  int
}

func (l *lockspace) Local(context.Context) (lease.Local, error) { return lease.Local{}, nil }

func (l *lockspace) Hosts(context.Context, string) (map[int]lease.Host, error) {
	l.read++
	hosts := map[int]lease.Host{}
	for i, name := range l.hosts {
		hosts[i+1] = lease.Host{ID: i + 1, Name: name, State: model.HostLive}
	}
	return hosts, nil
}

type oneVG struct{ env.LVM }

func (oneVG) VGs(context.Context, ...string) ([]lvm.VG, error) {
	return []lvm.VG{{Name: "vg_san", LockType: "sanlock"}}, nil
}

func (oneVG) Devices() (map[string]lvm.Device, error) { return nil, nil }

// startingHost is kvm-a before its first pass.
func startingHost(t *testing.T, san *lockspace) *Daemon {
	t.Helper()
	d := host(t, true, nil)
	d.live.at = time.Time{}
	d.Store = journal.New(journal.Options{Path: filepath.Join(t.TempDir(), "virtlvm.db")})
	t.Cleanup(func() { _ = d.Store.Close() })
	d.Engine = engine.New(engine.Deps{
		Journal: d.Store, LVM: oneVG{}, Leases: san, Guests: running.New(t.TempDir(), t.TempDir()), Log: d.Log, Host: "kvm-a",
		Now: time.Now, Uptime: func() time.Duration { return time.Hour },
		Settings: func() env.Settings { return env.Settings{Scope: func(string) bool { return true }} },
	})
	return d
}

func TestListPeersWaitsForTheFirstPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startingHost(t, &lockspace{hosts: []string{"kvm-a", "kvm-b"}})
		d.peers = d.newPeers(d.Host, d.Log)
		time.AfterFunc(5*time.Second, func() { d.Engine.Run(t.Context(), time.Hour) })
		known, err := d.listPeers(t.Context())
		require.NoError(t, err)
		assert.Empty(t, known.Problem)
		assert.Len(t, known.Peers, 1)
	})
}

// A newly joined host is recognized, but repeated requests from an unknown host do not cause constant
// rereading.
func TestPeerThatHasJustJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		san := &lockspace{hosts: []string{"kvm-a"}}
		d := startingHost(t, san)
		ctx, done := context.WithCancel(t.Context())
		defer done()
		go d.Engine.Run(ctx, time.Hour)
		require.NoError(t, d.Engine.Signals.AwaitReady(ctx))
		san.read = 0
		for range 100 {
			require.ErrorContains(t, d.peerAllowed(ctx, "kvm-x"), "not a live host in any lockspace")
			time.Sleep(50 * time.Millisecond)
		}
		assert.LessOrEqual(t, san.read, 5)
		san.hosts = append(san.hosts, "kvm-b")
		time.Sleep(time.Second)
		require.NoError(t, d.peerAllowed(ctx, "kvm-b"))
	})
}

func TestAlone(t *testing.T) {
	const nobody = "no other host is up; see 'virtlvm host list'"
	assert.Empty(t, host(t, true, []string{"kvm-a", "kvm-b"}).alone(t.Context()))
	assert.Equal(t, nobody, host(t, false, []string{"kvm-a", "kvm-b"}).alone(t.Context()))
	assert.Empty(t, host(t, false, []string{"kvm-a"}, "kvm-c").alone(t.Context()))
	assert.Empty(t, host(t, true, nil, "kvm-c").alone(t.Context()), "no lockspace, but members of a claimed group")
	assert.Equal(t, nobody, host(t, true, []string{"kvm-a"}).alone(t.Context()))
	for _, others := range [][]string{nil, {"kvm-b"}} {
		d := host(t, true, append(others, "f0d4e1a2-0b1c-4d2e-8f3a-5b6c7d8e9f00.kvm-a"), "kvm-b")
		assert.Contains(t, d.alone(t.Context()), "this host is not in the lockspace as kvm-a")
	}
}

func TestOurHostName(t *testing.T) {
	for name, tt := range map[string]struct{ conf, want string }{
		"set":       {"# our_host_name = kvm-z\nio_timeout = 10\n our_host_name=kvm-a \n", "kvm-a"},
		"Windows":   {"\uFEFFour_host_name = kvm-a\r\n", "kvm-a"},
		"annotated": {"our_host_name = \"kvm-a\" # rack 2\n", "kvm-a"},
		"repeated":  {"our_host_name = old\nour_host_name = kvm-a\n", "kvm-a"},
		"spaced":    {"our_host_name = kvm-a\n", "kvm-a"},
		"commented": {"#our_host_name = kvm-a\n", ""},
		"not set":   {"io_timeout = 10\n", ""},
		"empty":     {"", ""},
	} {
		path := filepath.Join(t.TempDir(), "sanlock.conf")
		require.NoError(t, os.WriteFile(path, []byte(tt.conf), 0o600))
		assert.Equal(t, tt.want, ourHostName(path), name)
	}
	assert.Empty(t, ourHostName(filepath.Join(t.TempDir(), "none")))
}
