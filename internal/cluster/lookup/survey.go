package lookup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
)

// Survey compares this host's definitions of unregistered guests with those of all hosts that answer. It returns one
// problem for each guest whose disks differ. The registry reports the conflicts of registered guests.
func (l Lookup) Survey(ctx context.Context) (problems []*alarm.Problem, err error) {
	local, err := l.answer(ctx, l.Name, Query{})
	own := slices.DeleteFunc(local.Copies, func(c Copy) bool { return c.Registered || !c.described() })
	if err != nil || len(own) == 0 {
		return nil, err
	}
	all, err := l.Everywhere(ctx, Query{Brief: true})
	if err != nil {
		return nil, err
	}
	guests := all.byGuest()
	for _, c := range own {
		g := Guest{Copies: slices.DeleteFunc(slices.Clone(guests[c.UUID]), func(o Copy) bool { return !o.described() })}
		if !disagree(g.Copies) {
			continue
		}
		l.choose(ctx, &g)
		used := fmt.Sprintf("commands use the one on %s, %s", g.Host, g.Origin)
		remedy := resolveAdvice(c.Name, g.Host)
		if g.Disputed() {
			used = g.dispute
			remedy = g.disputeAdvice(c.Name)
		}
		detail := strings.Join(append(g.Differences(), used), "; ")
		about := alarm.About{Guest: c.Name, Detail: detail, Remedy: remedy.Message, Advised: remedy.Remedies}
		problems = append(problems, alarm.Differing.Raise(about))
	}
	return problems, nil
}

// CurrentCopies returns the current copy of each guest with a name, or of all guests, sorted by name. It is for display:
// unlike Resolve, it does not wait until a host has installed the latest record.
func (l Lookup) CurrentCopies(ctx context.Context, name string) ([]Copy, error) {
	all, err := l.Everywhere(ctx, Query{Name: name, Brief: name == ""})
	return l.Current(ctx, all), err
}

// Current is CurrentCopies for the answers of the hosts.
func (l Lookup) Current(ctx context.Context, all Answers) (current []Copy) {
	for uuid, copies := range all.byGuest() {
		g := Guest{Copies: copies}
		if l.isRegistered(uuid) {
			g.pickRegistered(l.Name)
		} else {
			l.choose(ctx, &g)
		}
		current = append(current, g.Copy)
	}
	slices.SortFunc(current, func(a, b Copy) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.UUID, b.UUID)) })
	return current
}
