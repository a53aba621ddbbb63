package placement

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/san/lease"
)

// Member is a guest with its placement rules.
type Member struct {
	Name, UUID string
	api.PlacementRules
}

// Layout has the guests that have placement rules, and their hosts. The zero value has none.
type Layout struct {
	members         []Member
	apart, together map[string][]Member // by group
	hosts           map[string]string   // by UUID; of the guests that run
}

// NewLayout returns a layout in which none of the guests runs. Lists of guests keep the order of the members.
func NewLayout(members ...Member) Layout {
	l := Layout{members: members, apart: map[string][]Member{}, together: map[string][]Member{}, hosts: map[string]string{}}
	for _, m := range members {
		if m.Apart != "" {
			l.apart[m.Apart] = append(l.apart[m.Apart], m)
		}
		if m.Together != "" {
			l.together[m.Together] = append(l.together[m.Together], m)
		}
	}
	return l
}

// MemberOf returns a registered guest with its rules.
func MemberOf(e registration.Entry) Member {
	return Member{Name: e.Name, UUID: e.UUID, PlacementRules: e.Rules()}
}

// LayoutOf returns the layout of registered guests. hostOf is called for those that have rules, and returns "" if one does not run.
func LayoutOf(entries []registration.Entry, hostOf func(registration.Entry) string) Layout {
	var members []Member
	hosts := map[string]string{}
	for _, e := range entries {
		if !e.Rules().IsZero() {
			members = append(members, MemberOf(e))
			hosts[e.UUID] = hostOf(e)
		}
	}
	l := NewLayout(members...)
	l.hosts = hosts
	return l
}

// SurvivingHost returns the host of a run, or "" if the run has ended or that host is failing. table is nil if it is unknown.
func SurvivingHost(run registration.Run, table map[int]lease.Host) string {
	host, _ := run.Host.In(table)
	lost, _ := run.Host.Lost(table)
	if lost || host.State == model.HostFail {
		return ""
	}
	return run.RunsOn()
}

// Put records where a guest runs, or with "" that it does not.
func (l Layout) Put(uuid, host string) {
	if l.hosts != nil {
		l.hosts[uuid] = host
	}
}

// Host returns the host of a guest that has rules, or "" if it does not run.
func (l Layout) Host(uuid string) string { return l.hosts[uuid] }

// Clone returns a copy in which a plan can move guests.
func (l Layout) Clone() Layout {
	l.hosts = maps.Clone(l.hosts)
	return l
}

// With returns a copy in which a guest has other rules.
func (l Layout) With(changed Member) Layout {
	others := slices.DeleteFunc(slices.Clone(l.members), func(m Member) bool { return m.UUID == changed.UUID })
	result := NewLayout(append(others, changed)...)
	maps.Copy(result.hosts, l.hosts)
	return result
}

// Violations returns a problem for each guest on a host that it is not allowed on, and for each group whose rule is broken.
func (l Layout) Violations() []*alarm.Problem {
	var all []*alarm.Problem
	for _, m := range l.members {
		if host := l.Host(m.UUID); host != "" && !m.Allows(host) {
			detail := "it runs on " + host + ", and is allowed on " + strings.Join(m.Hosts, ", ")
			all = append(all, alarm.HostNotAllowed.Raise(alarm.About{Guest: m.Name, Detail: detail}))
		}
	}

	for _, group := range slices.Sorted(maps.Keys(l.apart)) {
		crowded := l.byHost(l.apart[group])
		maps.DeleteFunc(crowded, func(_ string, guests []string) bool { return len(guests) < 2 })
		if len(crowded) > 0 {
			all = append(all, alarm.Apart.Raise(aboutGroup(group, crowded)))
		}
	}

	for _, group := range slices.Sorted(maps.Keys(l.together)) {
		if parts := l.byHost(l.together[group]); len(parts) > 1 {
			all = append(all, alarm.Together.Raise(aboutGroup(group, parts)))
		}
	}
	return all
}

// byHost returns the names of those guests that run.
func (l Layout) byHost(guests []Member) map[string][]string {
	names := map[string][]string{}
	for _, m := range guests {
		if host := l.Host(m.UUID); host != "" {
			names[host] = append(names[host], m.Name)
		}
	}
	return names
}

func aboutGroup(group string, byHost map[string][]string) alarm.About {
	about := alarm.About{Name: group, Detail: describePlaces(byHost)}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		about.Objects = append(about.Objects, byHost[host]...)
	}
	return about
}

// describePlaces returns a text such as "a and b run on kvm-a, and c runs on kvm-b".
func describePlaces(byHost map[string][]string) string {
	var places []string
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		verb := " run on "
		if len(byHost[host]) == 1 {
			verb = " runs on "
		}
		places = append(places, strings.Join(byHost[host], " and ")+verb+host)
	}
	return strings.Join(places, ", and ")
}
