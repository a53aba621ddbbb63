package monitor

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/libvirt/domain"
)

// uplinks reports the networks of this host's guests that are cut off, or have lost their redundancy.
func (g Guests) uplinks(ctx context.Context) ([]*alarm.Problem, error) {
	defined, err := g.defined()
	if err != nil {
		return nil, err
	}
	guests, err := g.running()
	var links []domain.Link
	users := map[domain.Link][]string{}
	for _, guest := range guests {
		if dom, err := g.Status(guest); err == nil { // the engine reports that
			defined = append(defined, dom)
			for _, l := range dom.Links {
				users[l] = append(users[l], guest.Name)
			}
		}
	}
	for _, dom := range defined {
		links = append(links, dom.Links...)
	}
	slices.SortFunc(links, func(a, b domain.Link) int { return strings.Compare(a.String(), b.String()) })
	var all []*alarm.Problem
	for _, l := range slices.Compact(links) {
		state := g.Uplinks.Of(ctx, l)
		about := alarm.About{Name: l.String(), Detail: "down: " + alarm.List(state.Failed)}
		switch {
		case state.Down && len(users[l]) > 0:
			about.Objects, about.Detail = users[l], about.Detail+"; cut off: "+alarm.List(users[l])
			all = append(all, alarm.UplinkDown.Raise(about))
		case state.Down:
			all = append(all, alarm.UnusedUplinkDown.Raise(about))
		case len(state.Failed) > 0:
			all = append(all, alarm.UplinkDegraded.Raise(alarm.About{Name: l.String(), Objects: state.Failed}))
		}
	}
	return all, err
}
