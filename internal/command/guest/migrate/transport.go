package migrate

import (
	"context"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/prereq"
)

// callTransport answers a prereq.Transport with the address on which QEMU is to listen.
var callTransport = api.PeerCall[prereq.Transport, netip.Addr]{Path: "/v1/peer/migration/transport", Feature: api.FeatureConvergence}

func (k Migration) answerTransport(_ context.Context, _ string, t prereq.Transport) (netip.Addr, error) {
	address, err := t.Check(os.DirFS(k.Resolver.Root+"/"), k.Host, k.Now())
	if err != nil {
		return address, deps.Unsupported("%v", err)
	}
	return address, nil
}

// transport returns the options of virsh for the configured data connections. It never falls back to another network or
// to plain text.
func (k Migration) transport(ctx context.Context, p MigrationPlan) (options []string, _ error) {
	s := k.MigrationSettings()
	if s.Connections > 1 {
		options = []string{"--parallel", "--parallel-connections", strconv.Itoa(s.Connections)}
	}
	if !s.TLS && !s.Network.IsValid() {
		return options, nil
	}
	t := prereq.Transport{Network: s.Network, TLS: s.TLS}
	address, err := k.answerTransport(ctx, "", t)
	if err == nil {
		address, err = callTransport.Do(ctx, k.Peers, p.To, t)
	}
	if err != nil {
		return nil, api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", p.Guest, p.To, err)
	}
	if address.IsValid() {
		host := strings.TrimSuffix(netip.AddrPortFrom(address, 0).String(), ":0")
		options = append(options, "--migrateuri", "tcp://"+host, "--listen-address", address.String())
	}
	if s.TLS {
		options = append(options, "--tls", "--tls-destination", p.To)
	}
	return options, nil
}
