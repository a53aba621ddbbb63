package setup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/relay"
)

// ExchangeFlag is the hidden option of `virtlvm setup` through which another host calls Exchange.
const ExchangeFlag = "exchange-keys"

// planPeers plans a key exchange with each host that root can already log in to.
func (p *planner) planPeers(ctx context.Context) error {
	authorized, err := p.read(authorizedKeys)
	if err != nil {
		return err
	}
	knownHosts := p.knownHostsFile()
	hasKey := p.exists(filepath.Join(p.Config.Peers.SSHDir, "id_ed25519"))
	renamed := p.sanlock.Running && p.sanlock.HostName != p.plan.Name
	known := hasKey && !renamed && len(p.removedFrom(p.plan.Name)) == 0
	names := slices.DeleteFunc(p.peerNames(), func(name string) bool {
		return known && strings.Contains(authorized, forcedCommand(name)) || len(p.removedFrom(name)) > 0
	})
	failures := make([]error, len(names))
	var probes errgroup.Group
	probes.SetLimit(p.Config.Peers.Parallel)
	for i, name := range names {
		probes.Go(func() error {
			_, failures[i] = p.ssh(ctx, name, "true")
			return ctx.Err()
		})
	}
	if err := probes.Wait(); err != nil {
		return err
	}
	for i, name := range names {
		if failures[i] != nil {
			p.warn("Skipping the key exchange with %s: %v. Enable root's SSH login to that host and run setup again, or use 'virtlvm peer authorize'.", name, failures[i])
			continue
		}
		p.add("Exchange peer keys with "+name, func(ctx context.Context) error {
			// A peer that fails must not block the others. The final check tests each connection.
			if err := p.exchangeWith(ctx, name); err != nil && ctx.Err() == nil {
				p.Log(fmt.Sprintf("Warning: cannot exchange keys with %s: %v. Run setup again when this is corrected, or use 'virtlvm peer authorize'.", name, err))
			}
			return ctx.Err()
		}, fmt.Sprintf("edit %s and %s on both hosts", authorizedKeys, knownHosts))
	}
	return nil
}

// peerNames lists the configured peers and the current members of the managed lockspaces.
func (p *planner) peerNames() []string {
	names := slices.Collect(maps.Keys(p.Config.Peers.Hosts))
	for vg, slots := range p.slots {
		for _, slot := range slots {
			if p.Config.Peers.Discover && p.Config.Scope.Includes(vg) && slot.Timestamp != 0 && slot.ID != p.plan.HostID {
				names = append(names, slot.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return name == p.plan.Name || generatedName.MatchString(name) || api.CheckHostName(name) != nil
	})
}

func (h *Host) target(name string) (api.Target, error) {
	return api.ParseTarget(cmp.Or(h.Config.Peers.Hosts[name], peer.DiscoveredURL(name)))
}

// ssh runs a command with root's own credentials. It never prompts and never accepts an unknown host key.
func (h *Host) ssh(ctx context.Context, name string, remote ...string) (string, error) {
	target, err := h.target(name)
	if err != nil {
		return "", err
	}
	cmd, err := relay.SSH(target, h.Config.Peers.ConnectTimeout, []string{"StrictHostKeyChecking=yes", "UpdateHostKeys=no"}, remote...)
	if err != nil {
		return "", err
	}
	return h.output(ctx, append([]string{cmd.Name}, cmd.Args...)...)
}

func (p *planner) exchangeWith(ctx context.Context, name string) error {
	offer, err := p.offerKeys(ctx, p.plan.Name)
	if err != nil {
		return err
	}
	reply, err := p.ssh(ctx, name, "virtlvm", "setup", "--"+ExchangeFlag, offer)
	if err != nil {
		return err
	}
	keys, err := decodeKeys(reply)
	if err != nil {
		return err
	}
	if keys.Host != name {
		return fmt.Errorf("the host at that address is named %s", keys.Host)
	}
	return p.installKeys(keys)
}

// Exchange installs the public keys that another host's setup offers, and returns this host's in the same encoding.
func (h *Host) Exchange(ctx context.Context, offer string) (string, error) {
	keys, err := decodeKeys(offer)
	if err != nil {
		return "", err
	}
	lock, err := h.lock()
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }()
	conf, err := h.read(sanlockConf)
	if err != nil {
		return "", err
	}
	reply, err := h.offerKeys(ctx, cmp.Or(sanlockValue(conf, "our_host_name"), h.Hostname))
	if err != nil {
		return "", err
	}
	return reply, h.installKeys(keys)
}
