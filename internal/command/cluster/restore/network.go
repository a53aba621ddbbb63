package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/objects"
)

// savedNetwork returns the filters and networks of the guests that are restored now, or were by an earlier attempt. Where backups
// disagree, the latest counts.
func (p *planner) savedNetwork(guests []saved, h history) objects.Set {
	set := objects.Set{Filters: map[string]string{}, Networks: map[string]string{}}
	for _, g := range slices.SortedStableFunc(slices.Values(guests), h.compare) {
		wasRestored := p.origins[g.UUID].Recovered && p.origins[g.UUID].Backup == g.ID
		if g.problem == "" && (!p.exists(g) || wasRestored) {
			maps.Copy(set.Filters, g.Network.Filters)
			maps.Copy(set.Networks, g.Network.Networks)
		}
	}
	maps.DeleteFunc(set.Networks, func(name, _ string) bool { return p.args.Networks[name] != "" })
	return set
}

// planNetwork selects the saved objects that a host lacks. One of which any host has another version is left out everywhere, because
// the hosts would otherwise disagree.
func (p *planner) planNetwork(ctx context.Context, set objects.Set) {
	if set.IsZero() {
		return
	}
	answers, missing := p.Needs.Supply(ctx, set, true)
	for _, m := range missing {
		api.Warn(ctx, api.WarnNotUpdated, m.Host, "%s gets no network filters and networks from the backups: %v; run %s later",
			m.Host, m.Err, api.Advise("virtlvm host sync %s", m.Host))
	}
	lacking := map[objects.Ref]bool{}
	differsOn := map[objects.Ref][]string{}
	for _, answer := range answers {
		for _, found := range answer.Value {
			if found.Differs {
				differsOn[found.Ref] = append(differsOn[found.Ref], answer.Host)
			} else if found.Problem != "" {
				api.Warn(ctx, api.WarnNotUpdated, answer.Host, "%s does not get %s: %s", answer.Host, found.Ref, found.Problem)
			} else if found.WasMissing || found.IsInactive {
				lacking[found.Ref] = true
			}
		}
	}
	for _, ref := range slices.SortedFunc(maps.Keys(differsOn), objects.Ref.Compare) {
		p.note("%s on %s differs from that in the backups, and is left as it is", ref, strings.Join(differsOn[ref], ", "))
		delete(lacking, ref)
	}

	maps.DeleteFunc(set.Filters, func(name, _ string) bool { return !lacking[objects.FilterRef(name)] })
	maps.DeleteFunc(set.Networks, func(name, _ string) bool { return !lacking[networkRef(name)] })
	p.plan.Network = set
	for _, answer := range answers {
		for _, found := range answer.Value {
			if found.Ref.Kind == objects.KindNetwork && lacking[found.Ref] && found.Problem == "" {
				p.hosts.expectNetwork(answer.Host, found.Ref.ID)
			}
		}
	}
}

func networkRef(name string) objects.Ref { return objects.Ref{Kind: objects.KindNetwork, ID: name} }

func (p *planner) note(format string, args ...any) {
	p.out.Notes = append(p.out.Notes, fmt.Sprintf(format, args...))
}

func explainNetwork(d *command.Description, set objects.Set) {
	for _, name := range slices.Sorted(maps.Keys(set.Filters)) {
		d.Change(command.Object{Name: objects.FilterRef(name).String()}, "definition", "", "that of the backups, where it is missing")
	}
	for _, name := range slices.Sorted(maps.Keys(set.Networks)) {
		d.Change(command.Object{Name: networkRef(name).String()}, "definition", "", "that of the backups, where it is missing; started")
	}
}

// addNetwork defines the planned objects. It returns those that every answering host has now, and describes the failures.
func (k restorer) addNetwork(ctx context.Context, set objects.Set) (added objects.Set, failures []string) {
	if set.IsZero() {
		return set, nil
	}
	added = objects.Set{Filters: maps.Clone(set.Filters), Networks: maps.Clone(set.Networks)}
	answers, missing := k.Needs.Supply(ctx, set, false)
	for _, m := range missing {
		failures = append(failures, fmt.Sprintf("the network filters and networks on %s (%v)", m.Host, m.Err))
	}
	for _, answer := range answers {
		for _, found := range answer.Value {
			if found.Problem == "" {
				continue
			}
			failures = append(failures, fmt.Sprintf("%s on %s (%s)", found.Ref, answer.Host, found.Problem))
			if found.Ref.Kind == objects.KindFilter {
				delete(added.Filters, found.Ref.ID)
			} else {
				delete(added.Networks, found.Ref.ID)
			}
		}
	}
	return added, failures
}
