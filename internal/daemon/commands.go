package daemon

import (
	"context"
	"net"
	"net/netip"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/service/watch"
)

// peerConns is told how many relays of another host are connected.
func (d *Daemon) peerConns(host string, open int) {
	if open == 0 {
		d.Commands().OriginMayBeLost(host, false)
		return
	}
	if open == 1 {
		d.Commands().HintHost(host)
	}
}

// watchNetwork looks after links and addresses on the way to origins.
func (d *Daemon) watchNetwork(ctx context.Context) {
	n := watch.Network{
		Hosts: d.originAddresses,
		Lost:  func(host string) { d.Commands().OriginMayBeLost(host, true) },
		Back:  d.Commands().HintAll,
		Log:   d.Log,
	}
	n.Run(ctx)
}

// originAddresses are the addresses of the hosts whose loss would cancel a command here. One
// that cannot be resolved is left out: asking the host tells as well, only later.
func (d *Daemon) originAddresses(ctx context.Context) map[string][]netip.Addr {
	const patience = 3 * time.Second
	defer task.Begin(ctx)()
	all := map[string][]netip.Addr{}
	for _, host := range d.Commands().Origins() {
		name := d.peers.Address(host)
		if name == "" {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, patience)
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
		cancel()
		if err == nil {
			all[host] = addrs
		}
	}
	return all
}
