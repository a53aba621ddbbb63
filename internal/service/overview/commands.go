package overview

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/peer/hosts"
)

// maxOpen bounds the unfinished commands of one host.
const maxOpen = 500

type commandsQuery struct {
	Limit     int  `json:"limit"`
	Submitted bool `json:"submitted"`
}

// Commands answers api.RouteClusterCommands. A command that two hosts list is left to its executor, which knows its progress,
// unless the origin waits for an operator.
func (c *Cluster) Commands(ctx context.Context, limit int, submitted bool) (all []api.HostCommands) {
	key := func(c api.Command) string { return fmt.Sprint(c.Origin, " ", c.Sequence) }
	group := c.liveHosts(ctx)
	answers, missing := hosts.Ask(ctx, group, c.Peers, callCommands, c.localCommands, commandsQuery{limit, submitted})
	executed := map[string]bool{}
	for _, answer := range answers {
		for _, command := range answer.Value {
			if command.Side == string(model.SideExecutor) {
				executed[key(command)] = true
			}
		}
	}
	for _, host := range group.Names {
		listed, _ := answers.Of(host)
		own := slices.DeleteFunc(listed, func(c api.Command) bool {
			return c.Side == string(model.SideOrigin) && executed[key(c)] && c.State != string(model.StateReconcileSkip)
		})
		all = append(all, api.HostCommands{Host: host, Commands: append([]api.Command{}, own...), Problem: problem(missing.Of(host))})
	}
	return all
}

func (c *Cluster) localCommands(ctx context.Context, _ string, q commandsQuery) ([]api.Command, error) {
	open, unread := c.Manager().List(ctx, api.CommandFilter{Limit: maxOpen, Submitted: q.Submitted, States: []string{api.StateOpen}})
	newest, err := c.Manager().List(ctx, api.CommandFilter{Limit: q.Limit, Submitted: q.Submitted})
	all := append(newest, open...)
	slices.SortStableFunc(all, func(a, b api.Command) int { return cmp.Compare(b.ID, a.ID) })
	return slices.CompactFunc(all, func(a, b api.Command) bool { return a.ID == b.ID }), cmp.Or(unread, err)
}

type commandQuery struct {
	ID     int64              `json:"id"`
	Fresh  bool               `json:"fresh,omitempty"`
	Cancel *api.CancelRequest `json:"cancel,omitempty"`
	By     string             `json:"by,omitempty"`
}

// Command shows a command in the journal of a host.
func (c *Cluster) Command(ctx context.Context, host string, id int64, fresh bool) (api.Command, error) {
	return c.command(ctx, host, commandQuery{ID: id, Fresh: fresh})
}

// Cancel cancels a command in the journal of a host.
func (c *Cluster) Cancel(ctx context.Context, host string, id int64, req api.CancelRequest, by string) (api.Command, error) {
	return c.command(ctx, host, commandQuery{ID: id, Cancel: &req, By: by})
}

func (c *Cluster) command(ctx context.Context, host string, q commandQuery) (api.Command, error) {
	if host != c.Host && !slices.Contains(c.liveHosts(ctx).Names, host) { // a user must not make the daemon connect elsewhere
		return api.Command{}, api.Errorf(api.KindNotFound, "%q is not a live host; see 'virtlvm host list'", host)
	}
	answers, missing := hosts.Ask(ctx, c.group([]string{host}), c.Peers, callCommand, c.localCommand, q)
	found, answered := answers.Of(host)
	if answered && found.ID == 0 {
		return found, api.Errorf(api.KindNotFound, "the journal of %s has no command %d", host, q.ID)
	}
	return found, missing.Of(host)
}

// localCommand returns the zero value for an unknown ID, because "not found" would mean a missing route.
func (c *Cluster) localCommand(ctx context.Context, caller string, q commandQuery) (found api.Command, err error) {
	if q.Cancel == nil {
		found, err = c.Manager().View(ctx, q.ID, q.Fresh)
	} else {
		found, err = c.Manager().Cancel(ctx, q.ID, *q.Cancel, api.OneLine(q.By)+" on "+caller)
	}
	if inventory.IsGone(err) {
		return api.Command{}, nil
	}
	return found, err
}
