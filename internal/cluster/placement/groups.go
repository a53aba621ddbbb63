package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Groups has the host of each running member of the keep-apart groups, by group and guest name.
type Groups map[string]map[string]string

// Put records where a guest runs. It ignores a guest without a group or a host.
func (g Groups) Put(group, guest, host string) {
	if group == "" || host == "" {
		return
	}
	if g[group] == nil {
		g[group] = map[string]string{}
	}
	g[group][guest] = host
}

// Beside returns the other members of a guest's group that run on a host.
func (g Groups) Beside(group, guest, host string) (others []string) {
	for member, on := range g[group] {
		if member != guest && on == host {
			others = append(others, member)
		}
	}
	slices.Sort(others)
	return others
}

// Clone returns a copy in which a plan can move guests.
func (g Groups) Clone() Groups {
	c := Groups{}
	for group, members := range g {
		c[group] = maps.Clone(members)
	}
	return c
}

// Violations describes each group that has several members on one host.
func (g Groups) Violations() map[string]string {
	all := map[string]string{}
	for group, members := range g {
		var shared []string
		for _, host := range slices.Compact(slices.Sorted(maps.Values(members))) {
			if guests := g.Beside(group, "", host); len(guests) > 1 {
				shared = append(shared, strings.Join(guests, " and ")+" run on "+host)
			}
		}
		if len(shared) > 0 {
			all[group] = fmt.Sprintf("keep-apart group %s is violated: %s", group, strings.Join(shared, ", and "))
		}
	}
	return all
}

// Rules are what a guest's policy says about its host.
type Rules struct {
	Allowed      []string // nil: all hosts
	Guest, Group string
	Groups       Groups
	Preferred    string // is chosen regardless of its available memory, unless another host is better for the group
}

// Allows reports whether a host may run the guest.
func (r Rules) Allows(host string) bool { return r.Allowed == nil || slices.Contains(r.Allowed, host) }

// Beside returns the other members of the guest's group that run on a host.
func (r Rules) Beside(host string) []string { return r.Groups.Beside(r.Group, r.Guest, host) }

// Put records the guest's new host in Groups.
func (r Rules) Put(host string) { r.Groups.Put(r.Group, r.Guest, host) }
