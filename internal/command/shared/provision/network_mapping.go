package provision

import (
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/appliance"
)

// MapNetworks returns the new name of each network of a source. A mapping is OLD=NEW, or NEW for all others.
func (c Cluster) MapNetworks(nics []appliance.NIC, mappings []string) (map[string]string, error) {
	var names []string
	for _, nic := range nics {
		if !slices.Contains(names, nic.Network) {
			names = append(names, nic.Network)
		}
	}
	mapped, others, err := parseMappings(names, mappings)
	if err != nil {
		return nil, err
	}
	available := slices.Concat(c.common(networksOf), c.common(bridgesOf))
	only, noDefault := c.defaultNetwork()
	for _, name := range names {
		switch {
		case mapped[name] != "":
		case others != "":
			mapped[name] = others
		case slices.Contains(available, name):
			mapped[name] = name
		case len(names) == 1 && noDefault == nil && !nics[0].Private:
			mapped[name] = only
		default:
			return nil, refuse.BadRequest("the cluster has no network for %q of the source (which has %q); "+
				"map each with --network OLD=NEW, where NEW is one of: %s",
				name, names, strings.Join(append(available, NoNetwork), ", "))
		}
	}
	return mapped, nil
}

// parseMappings takes OLD from the names of the source, because both OLD and NEW may contain an equals sign.
func parseMappings(names, mappings []string) (mapped map[string]string, others string, _ error) {
	mapped = map[string]string{}
	longestFirst := slices.SortedFunc(slices.Values(names), func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, m := range mappings {
		var previous, to string
		name, _ := splitNetwork(m)
		i := slices.IndexFunc(longestFirst, func(name string) bool { return strings.HasPrefix(m, name+"=") })
		switch {
		case i >= 0:
			old := longestFirst[i]
			previous = mapped[old]
			to = m[len(old)+1:]
			mapped[old] = to
		case strings.Contains(strings.TrimPrefix(strings.TrimPrefix(name, "bridge="), "network="), "="):
			return nil, "", refuse.BadRequest("--network %q matches no network of the source, which has %q", m, names)
		default:
			previous = others
			to = m
			others = m
		}
		if to == "" || previous != "" {
			return nil, "", refuse.BadRequest("invalid --network %q; specify one new network, or none, for each network of the source", m)
		}
	}
	return mapped, others, nil
}
