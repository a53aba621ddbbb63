package cluster

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/test/san"
)

// Members enables unsafe_claims for a VG on the given hosts, with all of them as members.
func (c *Cluster) Members(vg string) {
	for _, h := range c.Hosts {
		h.SetMembers(vg, SortedKeys(c.Hosts)...)
	}
}

// SetMembers sets the members of a VG with unsafe_claims.
func (h *Host) SetMembers(vg string, members ...string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := maps.Clone(h.Members)
	if all == nil {
		all = map[string][]string{}
	}
	all[vg] = members
	h.Members = all
}

// ClaimMembers returns the members of each VG with unsafe_claims.
func (h *Host) ClaimMembers() map[string][]string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.Members
}

// Table is SAN.Table, in which a host's claim counts as the lock of a volume without lvmlockd. It omits unprotected
// volumes.
func (c *Cluster) Table() (map[string][]san.Held, error) {
	table, err := c.SAN.Table()
	if err != nil {
		return nil, err
	}
	for name, all := range table {
		claims := c.Hosts[name].ClaimMembers()
		table[name] = slices.DeleteFunc(all, func(held san.Held) bool {
			vg, _, _ := strings.Cut(held.Volume, "/")
			return !held.Leased && len(claims[vg]) == 0
		})
		if len(claims) == 0 {
			continue
		}
		claimed := c.Hosts[name].memory.claimed()
		for i, held := range table[name] {
			if mode, ok := claimed[held.Volume]; ok && !held.Leased {
				table[name][i].Lock = string(mode)
			}
		}
	}
	return table, nil
}

// claimed returns the mode that the holds claim, by "vg/lv".
func (m *Memory) claimed() map[string]model.LockMode {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[string]model.LockMode{}
	for _, h := range m.holds {
		if h.Claim != "" {
			all[h.Name] = all[h.Name].Max(h.Claim)
		}
	}
	return all
}
