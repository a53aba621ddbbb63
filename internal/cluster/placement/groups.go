package placement

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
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

// Violations reports each group that has several members on one host, in the order of their names.
func (g Groups) Violations() (all []*alarm.Problem) {
	for _, group := range slices.Sorted(maps.Keys(g)) {
		var shared, together []string
		for _, host := range slices.Compact(slices.Sorted(maps.Values(g[group]))) {
			if guests := g.Beside(group, "", host); len(guests) > 1 {
				shared, together = append(shared, strings.Join(guests, " and ")+" run on "+host), append(together, guests...)
			}
		}
		if len(shared) > 0 {
			all = append(all, alarm.Apart.Raise(alarm.About{Name: group, Objects: together, Detail: strings.Join(shared, ", and ")}))
		}
	}
	return all
}
