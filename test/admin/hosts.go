package admin

import (
	"cmp"
	"slices"

	"virtlvm/internal/api"
)

func hostActions() map[string]action {
	return map[string]action{
		"host.fail":          {3, (*administrator).failHost},
		"host.recover":       {5, (*administrator).recoverHost},
		"host.reinstall":     {1, (*administrator).reinstall},
		api.KindHostDrain:    {1, func(a *administrator) { a.neutral(api.KindHostDrain, api.DrainArgs{Host: a.anyHost()}) }},
		api.KindHostRestore:  {1, func(a *administrator) { a.neutral(api.KindHostRestore, api.HostRestoreArgs{Host: a.anyHost()}) }},
		api.KindHostEvacuate: {1, (*administrator).evacuateHost},
		api.KindHASet:        {1, func(a *administrator) { a.neutral(api.KindHASet, api.HASetArgs{NetworkFailover: new(a.chance(70))}) }},
		api.KindHostRemove:   {1, (*administrator).removeHost},
		api.KindHostSync:     {1, func(a *administrator) { a.neutral(api.KindHostSync, api.HostSyncArgs{Host: a.anyHost()}) }},

		api.KindClusterBalance:  {1, func(a *administrator) { a.neutral(api.KindClusterBalance, api.BalanceArgs{}) }},
		api.KindClusterSelftest: {1, func(a *administrator) { a.neutral(api.KindClusterSelftest, api.SelftestArgs{}) }},
		api.KindClusterShutdown: {1, func(a *administrator) { a.shutDown() }},
		api.KindClusterStart:    {1, (*administrator).restartCluster},
	}
}

// evacuateHost restarts the guests of a host elsewhere, and returns it to service.
func (a *administrator) evacuateHost() {
	host := a.anyHost()
	ran := slices.DeleteFunc(slices.Clone(a.guests), func(g *guest) bool { return !g.running })
	ok := a.neutral(api.KindHostEvacuate, api.EvacuateHostArgs{Host: host, Timeout: 2})
	if i := slices.IndexFunc(ran, func(g *guest) bool { return !g.running || g.home == host }); ok && i >= 0 {
		violated("host.evacuate succeeded, but guest %s does not run on another host", ran[i].name)
	}
	a.neutral(api.KindHostRestore, api.HostRestoreArgs{Host: host})
}

// shutDown stops all guests, and returns those that were running.
func (a *administrator) shutDown() (ran []*guest) {
	running := func(g *guest) bool { return g.running }
	for _, g := range a.guests {
		if g.running && a.definition(g.home, g) != nil {
			ran = append(ran, g)
		}
	}
	if ok := a.neutral(api.KindClusterShutdown, api.ShutdownArgs{Timeout: 5, Force: true}); (ok || a.failed == "") && slices.ContainsFunc(a.guests, running) {
		violated("a guest still runs after cluster.shutdown")
	}
	return ran
}

func (a *administrator) restartCluster() {
	ran := a.shutDown()
	if a.neutral(api.KindClusterStart, api.ClusterStartArgs{}) && slices.ContainsFunc(ran, func(g *guest) bool { return !g.running }) {
		violated("cluster.start succeeded, but left a guest stopped")
	}
}

// failHost fails a host, unless one is down already.
func (a *administrator) failHost() {
	if a.failed != "" {
		return
	}
	a.failed = a.anyHost()
	a.left = a.state.Hosts[a.failed].Defined
	a.Logf("    %s fails", a.failed)
	a.driver.Fail(a.failed)
	for _, g := range a.guests {
		g.running = g.running && g.home != a.failed
	}
	a.tally.count("host.fail", true)
	a.observe()
}

func (a *administrator) recoverHost() {
	if a.failed == "" {
		return
	}
	a.Logf("    %s returns", a.failed)
	a.driver.Recover(a.failed)
	a.failed = ""
	a.tally.count("host.recover", true)
	a.observe()
}

// removeHost retires the failed host, and replaces it with a new one of the same name. If all hosts are up, it usually fails
// one first, and otherwise expects a refusal.
func (a *administrator) removeHost() {
	if a.failed == "" && !a.hostile && a.chance(70) { // a hostile day cuts the power itself
		a.failHost()
	}
	host := cmp.Or(a.failed, a.anyHost())
	if !a.neutral(api.KindHostRemove, api.HostRemoveArgs{Host: host}) {
		return
	}
	if host != a.failed {
		violated("host.remove has removed the live host %s", host)
	}
	a.driver.Readmit(host)
	a.reinstallFrom(false)
}

// reinstall gives a host its first definitions again, or none. It keeps those of which it has the only current copy.
func (a *administrator) reinstall() {
	a.failHost()
	a.reinstallFrom(a.chance(60))
}

func (a *administrator) reinstallFrom(fromBackup bool) {
	var definitions []Domain
	for _, g := range a.guests {
		if dom := find(a.left, g.uuid); dom != nil && g.home == a.failed && (!g.registered || g.saved) {
			definitions = append(definitions, *dom)
		} else if dom := find(a.old[a.failed], g.uuid); dom != nil && fromBackup {
			definitions = append(definitions, *dom)
		}
	}
	a.Logf("    %s is reinstalled with %d definitions", a.failed, len(definitions))
	a.driver.Reinstall(a.failed, definitions)
	a.tally.count("host.reinstall", true)
	host := a.failed
	a.recoverHost()
	// The host has forgotten which guests last ran there, so only the administrator knows which disks are right.
	for _, g := range a.guests {
		if g.home == host && !g.registered && !g.running && a.targetsDiffer(g) {
			a.neutral(api.KindGuestResolve, api.ResolveEditArgs{Guest: g.name, Keep: host})
		}
	}
}

// targetsDiffer reports whether another host defines a guest with other disk targets than its current definition has.
func (a *administrator) targetsDiffer(g *guest) bool {
	current := a.current(g)
	return current != nil && slices.ContainsFunc(a.definers(g), func(host string) bool {
		return !slices.EqualFunc(current.Disks, a.definition(host, g).Disks, func(x, y Disk) bool { return x.Target == y.Target })
	})
}
