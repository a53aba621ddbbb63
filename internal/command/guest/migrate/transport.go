package migrate

import (
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/rpc"
)

// The parallel connections of an encrypted migration. Each encrypts on one processor. Without them, QEMU would send and
// receive in one TLS session, and can then crash when GnuTLS renews its key (https://gitlab.com/qemu-project/qemu/-/issues/1937).
const (
	defaultTLSConnections = 4
	minTLSConnections     = 2
)

// QEMU checks a bandwidth limit every 100 ms, and lets each parallel connection exceed it by a packet of 512 KiB. Both are in MiB/s.
const (
	bandwidthPerConnection = 100
	minParallelBandwidth   = 10
)

// maxSingleSessionMemory is the size of a guest that may use one TLS session, in bytes. Its migration ends or is aborted before it
// has sent the 32 GiB after which GnuTLS renews the key.
const maxSingleSessionMemory = 512 << 20

// transport is what the data connections of a migration need on its destination.
type transport struct {
	Network netip.Prefix `json:"network,omitzero"`
}

// callTransport answers with the address on which QEMU is to listen, if there is a migration network.
var callTransport = api.PeerCall[transport, netip.Addr]{Path: "/v1/peer/migration/transport"}

// answerTransport answers callTransport.
func (k Migration) answerTransport(_ context.Context, _ string, needs transport) (netip.Addr, error) {
	return k.addressHere(needs.Network)
}

func (k Migration) addressHere(network netip.Prefix) (netip.Addr, error) {
	address, err := prereq.AddressIn(network, k.Host)
	if err != nil {
		return address, refuse.Unsupported("%v", err)
	}
	return address, nil
}

// transportOptions returns the options of virsh for the data connections. No failure makes it fall back to another network or
// to clear text.
func (k Migration) transportOptions(ctx context.Context, plan MigrationPlan) ([]string, error) {
	network, err := k.networkOptions(ctx, plan.To)
	if err != nil {
		return nil, plan.refusal(err)
	}
	name, err := k.tlsName(ctx, plan)
	if err != nil {
		return nil, plan.refusal(err)
	}

	connections := k.MigrationSettings().Connections
	if name == "" && connections <= 1 {
		return network, nil
	}
	tls := []string{"--tls", "--tls-destination", name}
	isSlow := 0 < plan.Bandwidth && plan.Bandwidth < minParallelBandwidth
	if isSlow && connections <= 1 && k.fitsOneSession(ctx, plan) {
		return slices.Concat(network, tls), nil
	}
	if isSlow {
		api.Warn(ctx, api.WarnOther, "", "QEMU can send the memory of guest %s at up to %d MiB/s, because it cannot keep to a lower "+
			"limit with TLS or several connections", plan.Guest, minParallelBandwidth)
	}
	if name == "" {
		return slices.Concat(k.parallelOptions(ctx, plan, connections), network), nil
	}
	parallel := k.parallelOptions(ctx, plan, tlsConnections(connections, plan.Bandwidth))
	return slices.Concat(parallel, network, tls), nil
}

// fitsOneSession reports whether the guest is known to be small enough for a single TLS session, which keeps to any bandwidth limit.
func (k Migration) fitsOneSession(ctx context.Context, plan MigrationPlan) bool {
	definition, err := k.Virt.Migratable(ctx, plan.UUID, rpc.InGuest)
	if err != nil {
		tolerate.Log(ctx, "read the definition of a running guest", err)
		return false
	}
	size, _, err := placement.RequiredMemory(definition)
	tolerate.Log(ctx, "read the size of a guest's memory", err)
	return 0 < size && size <= maxSingleSessionMemory
}

// tlsConnections returns the number of parallel connections. By default, a bandwidth limit gets no more than it needs. Even one
// is separate from the session in which QEMU receives.
func tlsConnections(configured int, bandwidth int64) int {
	switch {
	case configured > 0:
		return max(configured, minTLSConnections)
	case bandwidth > 0:
		return int(min(1+(bandwidth-1)/bandwidthPerConnection, defaultTLSConnections))
	}
	return defaultTLSConnections
}

// parallelOptions asks for several connections only if the guest's QEMU is known to survive their failure.
func (k Migration) parallelOptions(ctx context.Context, plan MigrationPlan, connections int) []string {
	if connections > 1 && !k.maySendInParallel(ctx, plan) {
		connections = 1
	}
	return []string{"--parallel", "--parallel-connections", strconv.Itoa(connections)}
}

func (k Migration) maySendInParallel(ctx context.Context, plan MigrationPlan) bool {
	isSafe, err := k.Engine.AbortsSeveralConnections(ctx, plan.UUID)
	if err != nil {
		tolerate.Warn(ctx, "determine whether guest "+plan.Guest+" can migrate over several connections", err)
		return false
	}
	if !isSafe && k.MigrationSettings().Connections > 1 {
		api.Warn(ctx, api.WarnOther, "", "guest %s migrates over one connection despite migration.connections, because QEMU before 9.0 "+
			"can hang when a migration with several fails", plan.Guest)
	}
	return isSafe
}

func (k Migration) networkOptions(ctx context.Context, to string) ([]string, error) {
	network := k.MigrationSettings().Network
	if !network.IsValid() {
		return nil, nil
	}
	if _, err := k.addressHere(network); err != nil {
		return nil, err
	}
	address, err := callTransport.Do(ctx, k.Peers, to, transport{Network: network})
	if err != nil {
		return nil, err
	}
	host := strings.TrimSuffix(netip.AddrPortFrom(address, 0).String(), ":0") // puts an IPv6 address in brackets
	return []string{"--migrateuri", "tcp://" + host, "--listen-address", address.String()}, nil
}

// tlsName prepares both hosts for TLS. It returns the name in the destination's certificate, or "" for clear text.
func (k Migration) tlsName(ctx context.Context, plan MigrationPlan) (string, error) {
	if !k.MigrationSettings().TLS {
		return "", nil
	}
	return k.Trust.Prepare(ctx, plan.To)
}
