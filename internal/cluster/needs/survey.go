package needs

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

// survey is what the hosts have of the needed objects.
type survey struct {
	salt string
	// needs includes the filters that other filters refer to.
	needs  map[objects.Ref]Need
	copies map[objects.Ref]copies
	// answered has the hosts that have answered every question, and outdated those of them with release 0.6.0.
	answered, outdated []string
	missing            hosts.Missing
}

// copies are those of one object, by host.
type copies map[string]hostCopy

// survey asks all hosts, and asks again for each level of filters that refer to others.
func (k *Keeper) survey(ctx context.Context, group hosts.Group, demand Demand, m mode) (survey, error) {
	s := survey{salt: rand.Text(), needs: maps.Clone(demand.Needs), copies: map[objects.Ref]copies{}, answered: group.Names}
	q := query{Salt: s.salt, IsPreview: m.isPreview}
	for q.Refs = s.unasked(); len(q.Refs) > 0; q.Refs = s.unasked() {
		answers, missing := hosts.Each(ctx, group.Within(callTimeout), func(ctx context.Context, host string) (answer, error) {
			own := q
			own.HasChanged = slices.Contains(m.informs, host)
			return k.ask(ctx, host, own)
		})
		if err := missing.Of(k.Host); err != nil {
			return survey{}, err
		}
		s.missing = append(s.missing, missing...)
		s.add(q.Refs, answers)
		s.followFilters()

		group = hosts.Group{Self: k.Host, Names: s.answered}
		m.informs = nil
	}
	return s, nil
}

func (k *Keeper) ask(ctx context.Context, host string, q query) (answer, error) {
	if host == k.Host {
		return k.answerSurvey(ctx, host, q)
	}
	a, err := callSurvey.Do(ctx, k.Peers, host, q)
	if err == nil && !a.isOutdated && len(a.Copies) != len(q.Refs) {
		return answer{}, fmt.Errorf("it has described %d objects instead of %d", len(a.Copies), len(q.Refs))
	}
	return a, err
}

func (s *survey) unasked() []objects.Ref {
	return slices.DeleteFunc(s.refs(), func(ref objects.Ref) bool { return s.copies[ref] != nil })
}

func (s *survey) refs() []objects.Ref {
	return slices.SortedFunc(maps.Keys(s.needs), objects.Ref.Compare)
}

func (s *survey) add(refs []objects.Ref, answers hosts.Answers[answer]) {
	s.answered = answers.Hosts()
	s.outdated = nil
	for _, ref := range refs {
		s.copies[ref] = copies{}
	}
	for _, a := range answers {
		if a.Value.isOutdated {
			s.outdated = append(s.outdated, a.Host)
			continue
		}
		for i, found := range a.Value.Copies {
			s.copies[refs[i]][a.Host] = found
		}
	}
}

// followFilters passes the need for each filter on to those that it refers to.
func (s *survey) followFilters() {
	demand := Demand{Needs: s.needs}
	for queue := s.refs(); len(queue) > 0; queue = queue[1:] {
		ref := queue[0]
		for _, found := range s.copies[ref] {
			for _, next := range found.Refers {
				if demand.add(next, s.needs[ref]) {
					queue = append(queue, next)
				}
			}
		}
	}
}

// holders returns the hosts that have a copy, sorted.
func (c copies) holders() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(host string) bool { return !c[host].exists() })
}

// variants groups the hosts whose copies can be read by the content of those.
func (c copies) variants() (groups [][]string) {
	for _, host := range c.holders() {
		if c[host].Proof == "" {
			continue
		}
		i := slices.IndexFunc(groups, func(group []string) bool { return c[group[0]].Proof == c[host].Proof })
		if i < 0 {
			groups = append(groups, []string{host})
		} else {
			groups[i] = append(groups[i], host)
		}
	}
	return groups
}

// dispute returns the hosts whose copies of an object differ, and says how. A difference lasts while one of its hosts does not
// answer, because that host may have the only right copy.
func (k *Keeper) dispute(s survey, ref objects.Ref) (parties []string, description string) {
	var absent []string
	for _, found := range s.copies[ref] {
		for _, host := range found.Disputed {
			if !slices.Contains(s.answered, host) && !slices.Contains(absent, host) && !k.Removed(host) {
				absent = append(absent, host)
			}
		}
	}
	slices.Sort(absent)

	variants := s.copies[ref].variants()
	if len(variants) < 2 && len(absent) == 0 {
		return nil, ""
	}
	parties = slices.Sorted(slices.Values(append(s.copies[ref].holders(), absent...)))
	if len(variants) < 2 {
		return parties, "the copies differed when " + strings.Join(absent, " and ") + " last answered"
	}
	var places []string
	for _, group := range variants {
		places = append(places, strings.Join(group, " and "))
	}
	return parties, "one is on " + strings.Join(places, ", another on ")
}

// source returns the host from which to fetch an object whose copies agree. It prefers a private secret, so that the new copy
// reveals no more than any other.
func (c copies) source() (host string, found bool) {
	variants := c.variants()
	if len(variants) == 0 {
		return "", false
	}
	private := slices.IndexFunc(variants[0], func(host string) bool { return c[host].Secret.Private })
	return variants[0][max(private, 0)], true
}
