package setup

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/base/firewall"
)

// planFirewall opens the migration ports for the other hosts, if firewalld or ufw is active.
func (p *planner) planFirewall(ctx context.Context) error {
	root := os.DirFS(p.Root)
	kind, migration := firewall.Detect(root), firewall.ReadMigration(root)
	if kind == "" || p.opts.KeepFirewall {
		return nil
	}
	planned := len(p.plan.Steps)
	for _, name := range p.peerNames() {
		if len(p.removedFrom(name)) > 0 {
			continue
		}
		sources := p.addressesOf(ctx, name)
		if len(sources) == 0 {
			p.warn("Cannot open the migration ports for %s, because its address is unknown. 'virtlvm check --cluster' prints the rule.", name)
		}
		var missing [][]string
		var details []string
		for _, source := range sources {
			rule := firewall.Rule{Migration: migration, Source: source}
			if kind == firewall.Firewalld {
				rule.Zone = p.zoneOf(ctx, source)
			}
			for _, argv := range rule.Commands(kind) {
				if !p.hasRule(ctx, kind, argv) {
					missing, details = append(missing, argv), append(details, firewall.Line(argv))
				}
			}
		}
		if len(missing) > 0 {
			p.add("Open the migration ports for "+name, func(ctx context.Context) error { return p.runAll(ctx, missing) }, details...)
		}
	}
	if len(p.plan.Steps) > planned {
		p.warn("The other hosts need such rules for this one. Run setup on each of them, then 'virtlvm check --cluster'.")
	}
	return nil
}

func (h *Host) runAll(ctx context.Context, commands [][]string) error {
	for _, argv := range commands {
		if err := h.run(ctx, argv...); err != nil {
			return err
		}
	}
	return nil
}

// addressesOf returns the addresses from which a host sends guests.
func (p *planner) addressesOf(ctx context.Context, name string) (all []netip.Addr) {
	var out string // a failure leaves it empty, which the caller reports
	if network := p.Config.Migration.Network; network.IsValid() {
		//nolint:errcheck // the caller reports a host without addresses
		out, _ = p.ssh(ctx, name, "ip", "-brief", "address", "show", "to", network.String())
	} else if target, err := p.target(name); err == nil && target.Host != "" {
		out, _ = p.output(ctx, "getent", "ahosts", target.Host) //nolint:errcheck // the caller reports a host without addresses
	}
	for word := range strings.FieldsSeq(out) {
		text, _, _ := strings.Cut(word, "/")
		if a, err := netip.ParseAddr(text); err == nil && !a.IsLoopback() && !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// zoneOf returns the zone of firewalld that handles a source, or "" for the default zone.
func (p *planner) zoneOf(ctx context.Context, source netip.Addr) string {
	queries := []string{"--get-zone-of-source=" + source.String()}
	route, _ := p.output(ctx, "ip", "route", "get", source.String()) //nolint:errcheck // without a route, the default zone is as good as any
	if _, rest, found := strings.Cut(route, " dev "); found {
		device, _, _ := strings.Cut(rest, " ")
		queries = append(queries, "--get-zone-of-interface="+device)
	}
	for _, query := range queries {
		if zone, err := p.output(ctx, "firewall-cmd", query); err == nil {
			return strings.TrimSpace(zone)
		}
	}
	return ""
}

// hasRule reports whether a command of firewall.Rule would change nothing.
func (p *planner) hasRule(ctx context.Context, kind firewall.Kind, argv []string) bool {
	if kind == firewall.UFW {
		added, _ := p.output(ctx, "ufw", "show", "added") //nolint:errcheck // adding a rule twice is harmless
		return slices.Contains(strings.Split(added, "\n"), firewall.Line(argv))
	}
	query := slices.Clone(argv)
	query[slices.Index(query, "--add-rich-rule")] = "--query-rich-rule"
	return p.run(ctx, query...) == nil
}
