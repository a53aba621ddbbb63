package admin

import (
	"encoding/json"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// selectionActions type the commands for several guests into the CLI, which alone knows selections.
func selectionActions() map[string]action {
	return map[string]action{
		"many.revert":  {1, (*administrator).revertMany},
		"many.restart": {1, (*administrator).setRestartOfMany},
		"many.roll":    {1, (*administrator).rollMany},
	}
}

// guestResult is a line of the output of such a command.
type guestResult struct {
	api.Command
	Guest  string `json:"guest"`
	Result string `json:"result"`
}

// typeForMany runs a command that may concern only some guests, and checks the cluster afterwards. apply updates the model for each
// guest for which it has succeeded.
func (a *administrator) typeForMany(name string, guests []*guest, apply func(*guest, api.Command), words ...string) (results []string) {
	host := a.anyHost()
	output, exitCode := a.driver.Type(host, append(words, "--json")...)
	a.state = a.driver.Observe()
	for line := range strings.Lines(output) {
		var r guestResult
		if json.Unmarshal([]byte(line), &r) != nil || r.Guest == "" { // a warning, or the error at the end
			a.Logf("    %s: %s", host, strings.TrimSpace(line))
			continue
		}
		a.Logf("    %s: %s: %s is %s", host, strings.Join(words, " "), r.Guest, r.Result)
		i := slices.IndexFunc(guests, func(g *guest) bool { return g.name == r.Guest })
		if i < 0 {
			violated("a command has selected another guest: %s", r.Guest)
		}
		results = append(results, r.Result)
		if r.Result == "ok" {
			apply(guests[i], r.Command)
		}
	}
	if exitCode == 0 && slices.Contains(results, "failed") {
		violated("a command exits with 0, although it has failed for a guest: %s", output)
	}
	a.tally.count(name, slices.Contains(results, "ok"))
	a.check()
	return results
}

func unchanged(*guest, api.Command) {}

// tagSome gives some guests a new tag. It selects each with a pattern, because a single name would not run as a selection.
func (a *administrator) tagSome() (guests []*guest, tag string) {
	a.recoverHost()
	guests = slices.Compact([]*guest{a.anyGuest(), pick(a, a.guests)})
	tag = a.newName("tier")
	words := []string{"guest", "set", "--add-tag", tag}
	for _, g := range guests {
		words = append(words, "["+g.name[:1]+"]"+g.name[1:])
	}
	a.typeForMany(api.KindGuestSet, guests, unchanged, words...)
	return guests, tag
}

func (a *administrator) revertMany() {
	guests, tag := a.tagSome()
	name := a.newName("s")
	a.typeForMany(api.KindSnapshotCreate, guests, func(g *guest, c api.Command) {
		a.rehome(g, c)
		g.snapshots[name] = g.presentState()
	}, "snapshot", "create", "--tag", tag, name)
	for _, g := range guests {
		a.write(g)
	}
	a.typeForMany("many.revert", guests, func(g *guest, c api.Command) { a.revertedBy(c, g, name) },
		"snapshot", "revert", "--tag", tag, name, "--force")
	for _, g := range guests {
		a.checkSnapshots(g)
	}
}

func (a *administrator) setRestartOfMany() {
	guests, tag := a.tagSome()
	if !guests[0].registered {
		a.register(guests[0])
	}
	a.typeForMany("many.restart", guests, func(g *guest, _ api.Command) { g.restarts = true }, "ha", "enable", "--tag", tag)
	if a.chance(70) {
		a.typeForMany("many.restart", guests, func(g *guest, _ api.Command) { g.restarts = false }, "ha", "disable", "--tag", tag)
	}
}

func (a *administrator) rollMany() {
	guests, tag := a.tagSome()
	a.mustStart(guests[0])
	running := slices.DeleteFunc(slices.Clone(guests), func(g *guest) bool { return !g.running })
	results := a.typeForMany("many.roll", guests, unchanged, "guest", "reboot", "--tag", tag, "--rolling", "--delay", "1s", "--force")
	if i := slices.Index(results, "failed"); i >= 0 && slices.Contains(results[i:], "ok") {
		violated("a rolling reboot has continued after a failure: %v", results)
	}
	for _, g := range running {
		if !g.running {
			violated("a rolling reboot left a guest stopped: %s", g.name)
		}
	}
}
