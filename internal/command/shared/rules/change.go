// Package rules checks and stores changes of a guest's placement rules, and reports the rules that a command breaks. Package
// cluster/placement applies them.
package rules

import (
	"cmp"
	"context"
	"regexp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/refuse"
)

// validGroup matches the name of a group, or "" for none.
var validGroup = regexp.MustCompile(`^(\w[\w.-]{0,63})?$`)

// Plan is a change of the rules by guest.set.
type Plan struct {
	Change api.RuleChange     `json:"change"`
	From   api.PlacementRules `json:"from"`
	To     api.PlacementRules `json:"to"`
}

// Prepare checks a change, and warns of the rules that the guest then breaks. It returns nil if there is nothing to store.
func Prepare(ctx context.Context, d deps.Deps, uuid, name string, change api.RuleChange) (*Plan, error) {
	if known, isKnown := d.Registry.Lookup(uuid); isKnown {
		tolerate.Log(ctx, "read a guest record again", d.Registry.Reread(ctx, known.Volume.VG, uuid)) // the entry has the error too
	} else {
		d.Registry.Rescan(ctx)
	}
	entry, isRegistered := d.Registry.Lookup(uuid)
	onlyRemoves := api.PlacementRules{}.Changed(change).IsZero()
	switch {
	case !isRegistered && onlyRemoves:
		return nil, nil
	case !isRegistered:
		return nil, refuse.Unsupported("only a registered guest can have placement rules; run %s first",
			api.Advise("virtlvm guest register %s", name))
	case entry.Err != nil:
		return nil, entry.Err
	case entry.Guest == nil:
		return nil, refuse.Undetermined("its record has not been read yet; see %s", api.Advise("virtlvm status"))
	}

	after, err := Check(ctx, d, entry, change)
	if err != nil {
		return nil, err
	}
	before := placement.Rules{Member: placement.MemberOf(entry), Layout: after.Layout}
	isChoice := change.RemoveHost == "" // a host that has left cannot be allowed
	if why := after.Confinement(); why != "" && before.Confinement() == "" && isChoice {
		return nil, refuse.BadRequest("%s; allow another host, or leave the group with --apart ''", why)
	}
	if entry.Guest.HA != nil && change.Hosts != nil {
		if err := d.Restarts().CheckWatchdogs(ctx, entry.Volume.VG, after.Allows); err != nil {
			return nil, err
		}
	}

	changed := *entry.Guest
	changed.ChangeRules(change)
	isUnchanged := changed.Rules().Equal(entry.Rules()) && changed.LastingRules().Equal(entry.Guest.LastingRules())
	if isUnchanged {
		return nil, nil
	}
	return &Plan{Change: change, From: entry.Rules(), To: changed.Rules()}, nil
}

// compare calls report for each rule that changes.
func (p Plan) compare(report func(rule, from, to string)) {
	if p.From.Equal(p.To) {
		report("placement rules", "ending with automatic restart", "lasting")
		return
	}
	one := func(rule, from, to, absent string) {
		if from != to {
			report(rule, cmp.Or(from, absent), cmp.Or(to, absent))
		}
	}
	one("allowed hosts", strings.Join(p.From.Hosts, ", "), strings.Join(p.To.Hosts, ", "), "all")
	one("keep-apart group", p.From.Apart, p.To.Apart, "none")
	one("keep-together group", p.From.Together, p.To.Together, "none")
}

// Changes returns a line of the result for each rule that changes.
func (p Plan) Changes() []string {
	var changes []string
	p.compare(func(rule, _, to string) { changes = append(changes, rule+": "+to) })
	return changes
}

// Describe adds the rules that change to the description of a command.
func (p Plan) Describe(d *command.Description, guest command.Object) {
	p.compare(func(rule, from, to string) { d.Change(guest, rule, from, to) })
}

// Check refuses an invalid or contradictory change, and returns the rules after it. It warns of those that the guest then breaks.
func Check(ctx context.Context, d deps.Deps, entry registration.Entry, change api.RuleChange) (placement.Rules, error) {
	if err := checkValues(ctx, d, change); err != nil {
		return placement.Rules{}, err
	}
	after, err := changedRules(placement.MemberOf(entry), change, guestcheck.Members(ctx, d.Registry))
	if err != nil {
		return placement.Rules{}, err
	}
	if host := entry.Guest.Run.RunsOn(); host != "" {
		Warn(ctx, after, host)
	}
	return after, nil
}

// Apply changes the rules that the guest's record has under its lock. The guest runs here or nowhere. It can be repeated.
func Apply(ctx context.Context, d deps.Deps, uuid string, change api.RuleChange) error {
	entry, _ := d.Registry.Lookup(uuid)
	layout := d.Registry.Members(ctx)
	err := d.Registry.Change(ctx, uuid, func(guest *registration.Guest) error {
		current := placement.Member{Name: entry.Name, UUID: uuid, PlacementRules: guest.Rules()}
		if _, err := changedRules(current, change, func() placement.Layout { return layout }); err != nil {
			return err
		}
		guest.ChangeRules(change)
		return nil
	})
	if err != nil {
		return err
	}

	// No lock spans several guests. Of two commands that change one group at once, the later sees both changes here.
	stored := guestcheck.Rules(d.Registry, uuid, guestcheck.Members(ctx, d.Registry))
	if why := stored.Contradiction(); why != "" {
		api.Warn(ctx, api.WarnPlacement, "", "%s; end that with %s", why, api.Advise("virtlvm guest set %s --together \"\"", entry.Name))
	}
	if host := stored.Layout.Host(uuid); host != "" {
		Warn(ctx, stored, host)
	}
	return nil
}

// changedRules returns the rules of a guest after a change. It refuses only a new contradiction, so that one can always be undone.
func changedRules(guest placement.Member, change api.RuleChange, layout func() placement.Layout) (placement.Rules, error) {
	before := placement.Rules{Member: guest}
	after := before
	after.PlacementRules = guest.Changed(change)
	if change.RemoveHost != "" && len(before.Hosts) > 0 && len(after.Hosts) == 0 { // an empty list would allow all
		return after, refuse.BadRequest("%s is its only allowed host; specify other hosts", change.RemoveHost)
	}
	if !after.HasGroup() {
		return after, nil
	}
	if after.Apart == after.Together {
		return after, refuse.BadRequest("%s cannot be both its keep-apart and its keep-together group", after.Apart)
	}

	before.Layout = layout()
	after.Layout = before.Layout.With(after.Member)
	if why := after.Contradiction(); why != "" && before.Contradiction() == "" {
		return after, refuse.BadRequest("%s; change the rules of the other guests first, or specify another group", why)
	}
	return after, nil
}

func checkValues(ctx context.Context, d deps.Deps, change api.RuleChange) error {
	const advice = "specify one name of up to 64 letters, digits, dots, dashes and underscores"
	values := api.PlacementRules{}.Changed(change)
	if !validGroup.MatchString(values.Apart) {
		return refuse.BadRequest("invalid keep-apart group %q; %s", values.Apart, advice)
	}
	if !validGroup.MatchString(values.Together) {
		return refuse.BadRequest("invalid keep-together group %q; %s", values.Together, advice)
	}
	if len(values.Hosts) == 0 {
		return nil
	}

	// An incomplete list of hosts matters only if it lacks a name.
	known, listErr := d.Engine.Hosts(ctx)
	for _, host := range values.Hosts {
		if known[host] == nil {
			return cmp.Or(listErr, refuse.BadRequest("unknown host %q; see %s", host, api.Advise("virtlvm host list")))
		}
	}
	return nil
}
