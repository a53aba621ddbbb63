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

// answerTransport answers callTransport.
func (k Migration) answerTransport(_ context.Context, _ string, transport prereq.Transport) (netip.Addr, error) {
	return k.checkTransportHere(transport)
}

// checkTransportHere fails if this host cannot use a transport. It returns this host's address in the migration network, if
// the transport names one.
func (k Migration) checkTransportHere(transport prereq.Transport) (netip.Addr, error) {
	address, err := transport.Check(os.DirFS(k.Resolver.Root+"/"), k.Host, k.Now())
	if err != nil {
		return address, deps.Unsupported("%v", err)
	}
	return address, nil
}

// checkTransport checks a transport on this host and then on the destination, whose address it returns.
func (k Migration) checkTransport(ctx context.Context, to string, transport prereq.Transport) (netip.Addr, error) {
	if _, err := k.checkTransportHere(transport); err != nil {
		return netip.Addr{}, err
	}
	return callTransport.Do(ctx, k.Peers, to, transport)
}

// transportOptions returns the options of virsh for the configured data connections. It never falls back to another
// network or to plain text.
func (k Migration) transportOptions(ctx context.Context, plan MigrationPlan) ([]string, error) {
	settings := k.MigrationSettings()
	var options []string
	if settings.Connections > 1 {
		options = []string{"--parallel", "--parallel-connections", strconv.Itoa(settings.Connections)}
	}
	if !settings.TLS && !settings.Network.IsValid() {
		return options, nil
	}

	address, err := k.checkTransport(ctx, plan.To, prereq.Transport{Network: settings.Network, TLS: settings.TLS})
	if err != nil {
		return nil, api.Errorf(api.KindOf(err), "cannot migrate %s to %s: %v", plan.Guest, plan.To, err)
	}

	if address.IsValid() {
		host := strings.TrimSuffix(netip.AddrPortFrom(address, 0).String(), ":0") // puts an IPv6 address in brackets
		options = append(options, "--migrateuri", "tcp://"+host, "--listen-address", address.String())
	}
	if settings.TLS {
		options = append(options, "--tls", "--tls-destination", plan.To)
	}
	return options, nil
}
