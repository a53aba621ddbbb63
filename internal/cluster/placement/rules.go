package placement

import (
	"fmt"
	"slices"
	"strings"
)

// Rules are the placement rules of one guest, among the other guests. The zero value allows every host.
type Rules struct {
	Member
	Layout    Layout
	Preferred string // is chosen regardless of its available memory, unless another host is better for the groups
}

// Verdict is what the rules of a guest say about one host.
type Verdict struct {
	// Forbidden is set if it is not one of the guest's allowed hosts. Nothing may then place the guest there. The groups, in
	// contrast, give way if the guest would otherwise stay down, or stay on a host that is drained.
	Forbidden bool
	// Beside names the other members of its keep-apart group that run there.
	Beside []string
	// Joined names the other members of its keep-together group that run there, and Away those that run elsewhere, by host.
	Joined []string
	Away   map[string][]string

	rules Rules
	host  string
	// cramped is set if the rest of its keep-together group could not follow it there.
	cramped bool
	// rivals counts the guests there from which it, or the rest of its keep-together group, is kept apart.
	rivals int
}

// Judge applies the rules to a host. Whatever places or moves a guest decides by its result.
func (r Rules) Judge(host string) Verdict {
	v := Verdict{Forbidden: !r.Allows(host), rules: r, host: host}
	v.Beside = r.rivalsOf(r.Member, host)
	v.rivals = len(v.Beside)

	mates := r.Mates()
	if len(mates) == 0 {
		return v
	}
	v.Away = r.Layout.byHost(mates)
	v.Joined = v.Away[host]
	delete(v.Away, host)
	for _, mate := range mates {
		v.cramped = v.cramped || !mate.Allows(host)
		v.rivals += len(r.rivalsOf(mate, host))
	}
	return v
}

// rivalsOf names the other members of a guest's keep-apart group that run on a host.
func (r Rules) rivalsOf(guest Member, host string) []string {
	var names []string
	for _, other := range r.Layout.apart[guest.Apart] {
		if other.UUID != guest.UUID && r.Layout.Host(other.UUID) == host {
			names = append(names, other.Name)
		}
	}
	return names
}

// Mates returns the other members of the guest's keep-together group, whether or not they run.
func (r Rules) Mates() []Member {
	return slices.DeleteFunc(slices.Clone(r.Layout.together[r.Together]), func(m Member) bool { return m.UUID == r.UUID })
}

// MateNames returns the names of its Mates.
func (r Rules) MateNames() []string {
	var names []string
	for _, mate := range r.Mates() {
		names = append(names, mate.Name)
	}
	return names
}

// Put records the guest's new host in the layout.
func (r Rules) Put(host string) { r.Layout.Put(r.UUID, host) }

// Rank orders the hosts that are not forbidden. The lowest is the best.
func (v Verdict) Rank() []int64 {
	var cramped int64
	if v.cramped {
		cramped = 1
	}
	return []int64{-int64(len(v.Joined)), cramped, int64(v.rivals)}
}

// BetterThan reports whether the groups prefer this host to another.
func (v Verdict) BetterThan(other Verdict) bool { return slices.Compare(v.Rank(), other.Rank()) < 0 }

// Separates reports whether the guest would be alone there, while its keep-together group runs elsewhere.
func (v Verdict) Separates() bool { return len(v.Away) > 0 && len(v.Joined) == 0 }

// Separation says where the rest of the guest's keep-together group runs, or is "" if none of it runs elsewhere.
func (v Verdict) Separation() string {
	if len(v.Away) == 0 {
		return ""
	}
	return fmt.Sprintf("it belongs to keep-together group %s, of which %s", v.rules.Together, describePlaces(v.Away))
}

// Breaches describes each rule that the guest breaks if it runs there, with the command that mends it.
func (v Verdict) Breaches() []string {
	var all []string
	if v.Forbidden {
		all = append(all, fmt.Sprintf("it runs on %s, which is not one of its allowed hosts; move it with 'virtlvm cluster balance'", v.host))
	}
	if len(v.Beside) > 0 {
		all = append(all, fmt.Sprintf("it shares %s with %s of keep-apart group %s; separate them with 'virtlvm cluster balance'",
			v.host, strings.Join(v.Beside, " and "), v.rules.Apart))
	}
	if len(v.Away) > 0 {
		all = append(all, v.Separation()+"; unite them with 'virtlvm cluster balance'")
	}
	return all
}

// remarks returns what the groups add to the description of a suitable host.
func (v Verdict) remarks() string {
	var text string
	if len(v.Joined) > 0 {
		text += fmt.Sprintf(", and it has %s of keep-together group %s", strings.Join(v.Joined, " and "), v.rules.Together)
	}
	if len(v.Beside) > 0 {
		text += fmt.Sprintf(", but it has %s of keep-apart group %s", strings.Join(v.Beside, " and "), v.rules.Apart)
	}
	if v.Separates() {
		text += fmt.Sprintf(", but keep-together group %s is on another host", v.rules.Together)
	}
	return text
}

// Contradiction returns why no placement could satisfy the guest's keep-together group and the other rules, or "".
func (r Rules) Contradiction() string {
	group := append(r.Mates(), r.Member)
	for _, mate := range r.Mates() {
		if r.Apart != "" && mate.Apart == r.Apart {
			return fmt.Sprintf("it would be both in keep-together group %s and in keep-apart group %s with %s", r.Together, r.Apart, mate.Name)
		}
	}

	var restricted []string
	var common []string
	for _, m := range group {
		if len(m.Hosts) == 0 {
			continue
		}
		if restricted == nil {
			common = slices.Clone(m.Hosts)
		}
		common = slices.DeleteFunc(common, func(host string) bool { return !m.Allows(host) })
		restricted = append(restricted, fmt.Sprintf("%s is allowed on %s", m.Name, strings.Join(m.Hosts, " and ")))
	}
	if restricted != nil && len(common) == 0 {
		return fmt.Sprintf("no host would be allowed for all of keep-together group %s: %s", r.Together, strings.Join(restricted, ", "))
	}
	return ""
}

// Confinement returns why the allowed hosts leave the guest no way to avoid its keep-apart group, or "".
func (r Rules) Confinement() string {
	if len(r.Hosts) != 1 {
		return ""
	}
	for _, other := range r.Layout.apart[r.Apart] {
		if other.UUID != r.UUID && slices.Equal(other.Hosts, r.Hosts) {
			return fmt.Sprintf("it and %s of keep-apart group %s would both be allowed only on %s", other.Name, r.Apart, r.Hosts[0])
		}
	}
	return ""
}
