package ports

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/firewall"
	"virtlvm/internal/peer"
)

// loopback connects hosts that all listen on this machine.
type loopback map[string]Host

func (l loopback) Call(ctx context.Context, host, path string, in, out any) error {
	h, known := l[host]
	for _, route := range h.PeerRoutes() {
		if known && route.Path == path {
			request, _ := json.Marshal(in)
			answer, err := route.Handle(ctx, "", func(q any) error { return json.Unmarshal(request, q) })
			if err != nil {
				return err
			}
			text, _ := json.Marshal(answer)
			return json.Unmarshal(text, out)
		}
	}
	return &peer.RemoteError{Err: api.NewError(api.KindNotFound, "no such route")}
}

func (l loopback) add(name string, receiving bool) Host {
	l[name] = Host{
		Name: name, Peers: l, Network: func() netip.Prefix { return netip.Prefix{} }, Receiving: func() bool { return receiving },
		Root: fstest.MapFS{"etc/libvirt/qemu.conf": {Data: []byte(`migration_host = "127.0.0.1"`)}},
	}
	return l[name]
}

func TestOpenPorts(t *testing.T) {
	l := loopback{}
	l.add("b", false)
	l.add("c", true)
	r := l.add("a", false).Test(t.Context(), []string{"a", "b", "c", "other"})
	assert.Empty(t, r.Blocked)
	require.Len(t, r.Untested, 1)
	assert.ErrorContains(t, r.Untested["other"], "no such route")
}

func TestReceivingHostKeepsItsLowestPortFree(t *testing.T) {
	h := loopback{}.add("a", true)
	o, err := h.listen(t.Context(), "", listenRequest{Sources: 1})
	require.NoError(t, err)
	require.Len(t, o.Ports, 1)
	assert.Greater(t, o.Ports[0], o.Migration.First)

	o.Name = "b"
	assert.Equal(t, "another host has answered", connect(t.Context(), o, o.Ports[0]).Reason)
}

func TestClosedPortGetsARule(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	require.NoError(t, listener.Close())
	o := listeners{Name: "b", Address: "127.0.0.1", Migration: firewall.Migration{First: 10, Last: 20}, Firewall: firewall.UFW}
	a := connect(t.Context(), o, int(netip.MustParseAddrPort(listener.Addr().String()).Port()))
	assert.Regexp(t, `^a cannot connect to migration port \d+ of b \(127.0.0.1\): connection refused$`, blocked("a", o, a).Problem)
	assert.Equal(t, "make 127.0.0.1 lead to b on a, or set migration.network", blocked("a", o, a).Fix)

	a.Source = netip.MustParseAddr("192.0.2.1")
	assert.Equal(t, "on b, run 'virtlvm setup', or 'ufw allow from 192.0.2.1 to any port 10:20 proto tcp'", blocked("a", o, a).Fix)
}
