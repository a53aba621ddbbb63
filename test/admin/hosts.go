package admin

import (
	"virtlvm/internal/api"
)

func hostActions() map[string]action {
	return map[string]action{
		"host.fail":         {3, (*administrator).failHost},
		"host.recover":      {5, (*administrator).recoverHost},
		"host.reinstall":    {1, (*administrator).reinstall},
		api.KindHostDrain:   {1, func(a *administrator) { a.neutral(api.KindHostDrain, api.DrainArgs{Host: a.anyHost()}) }},
		api.KindHostRestore: {1, func(a *administrator) { a.neutral(api.KindHostRestore, api.HostRestoreArgs{Host: a.anyHost()}) }},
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

// reinstall gives a host its first definitions again, or none. It keeps those of which it has the only current copy.
func (a *administrator) reinstall() {
	a.failHost()
	var definitions []Domain
	fromBackup := a.chance(60)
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
	a.recoverHost()
}
