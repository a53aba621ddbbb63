package rules

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/refuse"
)

// Warn names the rules that a guest breaks on a host.
func Warn(ctx context.Context, rules placement.Rules, host string) {
	for _, breach := range rules.Judge(host).Breaches() {
		api.Warn(ctx, api.WarnPlacement, host, "%s", breach)
	}
}

// Of returns the rules of a guest among the others as their records show them now. The members of its keep-together group that are
// named in with count as not running, because the caller takes care of them.
func Of(ctx context.Context, d deps.Deps, uuid string, with []string) placement.Rules {
	rules := guestcheck.Rules(d.Registry, uuid, guestcheck.Members(ctx, d.Registry))
	for _, mate := range rules.Mates() {
		if slices.Contains(with, mate.Name) {
			rules.Layout.Put(mate.UUID, "")
		}
	}
	return rules
}

// CheckMigration refuses to move a guest to a host that is not allowed, or away from its keep-together group. It warns of the other
// rules that the guest breaks there.
func CheckMigration(ctx context.Context, rules placement.Rules, to string) error {
	verdict := rules.Judge(to)
	if verdict.Forbidden {
		allowed := strings.Join(rules.Hosts, ",")
		return refuse.Unsupported("that is not one of its allowed hosts (%s); choose one of those, or run %s",
			strings.Join(rules.Hosts, ", "), api.Advise("virtlvm guest set %s --hosts %s,%s", rules.Name, allowed, to))
	}
	if verdict.Separates() {
		return refuse.Unsupported("%s; %s", verdict.Separation(), groupRemedy(rules, verdict, to))
	}
	Warn(ctx, rules, to)
	return nil
}

// groupRemedy says how a guest can get to a host without breaking the rule of its keep-together group.
func groupRemedy(rules placement.Rules, verdict placement.Verdict, to string) api.Text {
	for _, mate := range rules.Mates() {
		if rules.Layout.Host(mate.UUID) != "" && !mate.Allows(to) {
			return api.Textf("%s is not allowed on %s, so choose another host, or leave the group with %s",
				mate.Name, to, api.Advise("virtlvm guest set %s --together \"\"", rules.Name))
		}
	}

	names := []string{rules.Name}
	for _, host := range slices.Sorted(maps.Keys(verdict.Away)) {
		names = append(names, verdict.Away[host]...)
	}
	return api.Textf("move them together with %s", api.Advise("virtlvm guest migrate %s --to-host %s", names, to))
}

// WarnOfSplit warns if a plan leaves the keep-together group of a guest on several hosts. The layout is that after the plan.
func WarnOfSplit(ctx context.Context, rules placement.Rules) {
	host := rules.Layout.Host(rules.UUID)
	if host != "" && len(rules.Judge(host).Away) > 0 {
		api.Warn(ctx, api.WarnPlacement, "", "no host can take all of keep-together group %s; "+
			"when one can, unite them with %s", rules.Together, api.Advise("virtlvm cluster balance"))
	}
}

// recordPatience bounds the wait for the destination of a migration to name itself in the guest's record.
const recordPatience = 5 * time.Second

// ConcludeMigration waits until the record of a group's member shows its new host, so that the next command places the other members
// by that. It then warns of broken rules, because another command may have placed one of them meanwhile.
func ConcludeMigration(ctx context.Context, d deps.Deps, uuid, to string, with []string) {
	const pause = 200 * time.Millisecond
	rules := Of(ctx, d, uuid, with)
	for waited := time.Duration(0); waited < recordPatience; waited += pause {
		isLagging := rules.HasGroup() && rules.Layout.Host(uuid) == d.Host
		if !isLagging || !wait.Sleep(ctx, pause) {
			break
		}
		rules = Of(ctx, d, uuid, with)
	}
	Warn(ctx, rules, to)
}
