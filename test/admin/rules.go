package admin

import (
	"slices"

	"virtlvm/internal/api"
)

const rulesAction = "guest.rules"

// placeGuests gives guests a placement rule, and tries to break it with the commands that place or move them. It removes the rule
// again, because the other steps expect that any host may run a guest.
func (a *administrator) placeGuests() {
	g := a.registeredGuest()
	if a.chance(50) {
		a.confine(g)
		return
	}
	if mate := a.registeredGuest(); mate != g {
		a.keepTogether(g, mate)
	}
}

func (a *administrator) setRules(g *guest, change api.RuleChange) bool {
	isSet := a.neutral(api.KindGuestSet, api.GuestSetArgs{Guest: g.name, RuleChange: change})
	a.tally.count(rulesAction, isSet)
	return isSet
}

// dropRules tries again while a scheduled backup may be using the guest.
func (a *administrator) dropRules(g *guest, change api.RuleChange) {
	if a.setRules(g, change) || !a.scheduled {
		return
	}
	day{a, a.driver.(HostileDriver)}.await(func() bool { return a.setRules(g, change) })
}

// displace runs a command that may start or move a guest. It reports whether the command has succeeded without a warning about that.
func (a *administrator) displace(g *guest) (isQuiet bool) {
	host := a.anyHost()
	run := func(kind string, args any) {
		command(a, kind, args, func(_ struct{}, c api.Command) {
			isQuiet = !slices.ContainsFunc(c.Warnings, func(w api.Warning) bool { return w.Code == api.WarnPlacement })
		})
	}
	switch {
	case !g.running:
		run(api.KindGuestStart, api.StartArgs{Guest: g.name, On: pick(a, []string{host, ""})})
	case a.chance(50):
		run(api.KindGuestMigrate, api.MigrateArgs{Guest: g.name, To: host, Persistent: true})
	case a.chance(50):
		run(api.KindClusterBalance, api.BalanceArgs{})
	default:
		home := g.home
		run(api.KindHostDrain, api.DrainArgs{Host: home})
		a.neutral(api.KindHostRestore, api.HostRestoreArgs{Host: home})
	}
	return isQuiet
}

// confine checks that no command brings a guest to a host that it is not allowed on.
func (a *administrator) confine(g *guest) {
	allowed := []string{a.anyHost(), a.anyHost()}
	if !a.setRules(g, api.RuleChange{Hosts: &allowed}) {
		return
	}
	for range 2 {
		before := *g
		a.displace(g)
		hasArrived := g.running && (!before.running || g.home != before.home)
		if hasArrived && !slices.Contains(allowed, g.home) {
			violated("a guest was placed on a host that it is not allowed on: %s on %s", g.name, g.home)
		}
	}
	a.dropRules(g, api.RuleChange{Hosts: &[]string{}})
}

// keepTogether checks that no command splits a keep-together group silently.
func (a *administrator) keepTogether(g, mate *guest) {
	isSplit := func() bool { return g.running && mate.running && g.home != mate.home }
	join := api.RuleChange{Together: new(a.newName("group"))}
	if a.setRules(g, join) && a.setRules(mate, join) {
		for _, member := range []*guest{g, mate} {
			wasSplit := isSplit()
			if isQuiet := a.displace(member); isQuiet && isSplit() && !wasSplit {
				violated("a keep-together group was split without a warning: %s on %s, %s on %s", g.name, g.home, mate.name, mate.home)
			}
		}
	}
	a.dropRules(g, api.RuleChange{Together: new("")})
	a.dropRules(mate, api.RuleChange{Together: new("")})
}
