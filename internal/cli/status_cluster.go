package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// clusterSummary is what status shows of the cluster. Its lines do not become more with the hosts or the guests.
type clusterSummary struct {
	alarms []string // those that the status of this host lacks
	lines  []string
}

// summarizeCluster asks for all parts at once. One that fails or takes too long is shown as unknown.
func summarizeCluster(ctx context.Context, d *client.Client, s api.Status) (summary clusterSummary) {
	ctx, cancel := context.WithTimeout(client.ForDisplay(ctx), clusterPatience)
	defer cancel()
	var hosts, guests, backups []string
	var queries sync.WaitGroup
	queries.Go(func() { summary.alarms = otherAlarms(ctx, d, s) })
	queries.Go(func() { hosts = summarize(ctx, d.Hosts, hostLines, "Hosts", "virtlvm host list") })
	queries.Go(func() { guests = summarize(ctx, d.ClusterGuests, guestLines, "Guests", "virtlvm list") })
	queries.Go(func() { backups = summarize(ctx, d.BackupStatus, backupLines, "Backups", "virtlvm backup status") })
	queries.Wait()
	summary.lines = slices.Concat(hosts, guests, backups)
	return summary
}

// summarize describes the answer to a query. command is the one that shows the subject in full, or says why it cannot.
func summarize[T any](
	ctx context.Context, query func(context.Context) (T, error), describe func(T) []string, subject, command string,
) []string {
	answer, err := query(ctx)
	if api.KindOf(err) == api.KindForbidden { // the user may not see it
		return nil
	}
	if err != nil {
		return []string{subject + ": unknown; run `" + command + "`"}
	}
	return describe(answer)
}

// tally has the names of some objects by their state.
type tally map[string][]string

func (t tally) add(state, name string) { t[state] = append(t[state], name) }

// describe counts the usual states, and then names the first objects in each other state.
func (t tally) describe(usual ...string) string {
	const mostNamed = 3
	var parts []string
	for _, state := range usual {
		if len(t[state]) > 0 {
			parts = append(parts, fmt.Sprint(len(t[state]), " ", state))
		}
	}
	for _, state := range slices.Sorted(maps.Keys(t)) {
		if slices.Contains(usual, state) {
			continue
		}
		names := slices.Sorted(slices.Values(t[state]))
		if len(names) > mostNamed {
			names = append(names[:mostNamed], "...")
		}
		parts = append(parts, fmt.Sprintf("%d %s (%s)", len(t[state]), state, strings.Join(names, ", ")))
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

func hostLines(hosts []api.Host) []string {
	states := tally{}
	for _, h := range hosts {
		states.add(hostCondition(listedHost{Host: h}), h.Name)
	}
	return []string{"Hosts: " + states.describe("up")}
}

func hostCondition(h listedHost) string {
	switch {
	case h.State == "dead":
		return "down"
	case h.State == "fail":
		return "failing"
	case h.Daemon == nil:
		return "not answering"
	case h.isDrained():
		return "drained"
	case h.problem() != "" || h.State == api.Unknown:
		return "with a problem"
	}
	return "up"
}

func guestLines(all api.ClusterGuests) []string {
	states := tally{}
	restarts := tally{}
	for _, g := range all.Guests {
		states.add(g.State, g.Name)
		if g.HA != nil {
			restarts.add(g.HA.State, g.Name)
		}
	}
	missing := after("; the unregistered ones are unknown on ", strings.Join(slices.Concat(all.Unreachable, all.Down), ", "))
	return []string{
		"Guests: " + states.describe("running", api.GuestShutOff) + missing,
		"Automatic restart: " + restarts.describe("protected", "stopped"),
	}
}

// backupLines counts a guest once for each of its policies.
func backupLines(all []api.BackupStatus) []string {
	states := tally{}
	for _, s := range all {
		states.add(s.State, s.Guest)
	}
	return []string{"Backups: " + states.describe("ok", "due", "pending")}
}
