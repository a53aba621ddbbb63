package ha

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/membership"
)

func (k enable) explain(ctx context.Context, d *command.Description, p membership.Plan) error {
	entry, err := k.FindReadable(ctx, p.Guest)
	if err != nil {
		return err
	}
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, "automatic restart", onOrOff(entry.Guest.HA != nil), onOrOff(true))

	from := termsOf(entry.Guest.HA)
	to := termsOf(p.Policy)
	d.Change(guest, "priority", from.priority, to.priority)
	d.Change(guest, "maximum restarts", from.restarts, to.restarts)
	d.Change(guest, "start delay", from.delay, to.delay)

	rules := entry.Rules()
	d.Change(guest, "allowed hosts", hostList(rules.Hosts), hostList(p.Policy.Hosts))
	d.Change(guest, "keep-apart group", rules.Apart, p.Policy.Apart)
	return nil
}

func (k disable) explain(ctx context.Context, d *command.Description, p membership.Plan) error {
	entry, err := k.FindReadable(ctx, p.Guest)
	if err != nil {
		return err
	}
	guest := command.GuestObject(p.Guest, p.UUID)
	d.Change(guest, "automatic restart", onOrOff(entry.Guest.HA != nil), onOrOff(false))

	from := entry.Rules()
	to := entry.Guest.LastingRules()
	d.Change(guest, "allowed hosts", hostList(from.Hosts), hostList(to.Hosts))
	d.Change(guest, "keep-apart group", from.Apart, to.Apart)
	return nil
}

func (k settings) explain(ctx context.Context, d *command.Description, args api.HASetArgs) error {
	board, err := failoverstate.Read(ctx, k.Records())
	if err != nil {
		return err
	}
	d.Change(command.Object{Name: "the cluster"}, "network failover", onOrOff(board.Network), onOrOff(*args.NetworkFailover))
	return nil
}

// terms are those of a policy in words. They are empty if there is none.
type terms struct{ priority, restarts, delay string }

func termsOf(policy *registration.Policy) terms {
	if policy == nil {
		return terms{}
	}
	return terms{priority: strconv.Itoa(policy.Priority), restarts: strconv.Itoa(policy.MaxRestarts), delay: fmt.Sprint(policy.Delay, "s")}
}

func hostList(hosts []string) string {
	if len(hosts) == 0 {
		return "all"
	}
	return strings.Join(hosts, ", ")
}

func onOrOff(isOn bool) string {
	if isOn {
		return "on"
	}
	return "off"
}
