// Package rules checks and stores changes of a guest's placement rules, and reports the rules that a command breaks. Package
// cluster/placement applies them.
package rules

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/deps"
)

// validGroup matches the name of a group, or "" for none.
var validGroup = regexp.MustCompile(`^(\w[\w.-]{0,63})?$`)

// Plan checks a change for guest.set, and describes each rule that it changes. It warns of the rules that the guest then breaks.
func Plan(ctx context.Context, d deps.Deps, uuid, name string, change api.RuleChange) (changes []string, _ error) {
	d.Registry.Rescan(ctx)
	entry, isRegistered := d.Registry.Lookup(uuid)
	onlyRemoves := api.PlacementRules{}.Changed(change).IsZero()
	switch {
	case !isRegistered && onlyRemoves:
		return nil, nil
	case !isRegistered:
		return nil, deps.Unsupported("only a registered guest can have placement rules; run 'virtlvm guest register %s' first", api.Quote(name))
	case entry.Err != nil:
		return nil, entry.Err
	case entry.Guest == nil:
		return nil, deps.Undetermined("its record has not been read yet; see 'virtlvm status'")
	}

	after, err := Check(ctx, d, entry, change)
	if err != nil {
		return nil, err
	}
	before := placement.Rules{Member: placement.MemberOf(entry), Layout: after.Layout}
	if why := after.Confinement(); why != "" && before.Confinement() == "" {
		return nil, deps.BadRequest("%s; allow another host, or leave the group with --apart ''", why)
	}
	warnOfOlderHosts(ctx, d, entry, api.PlacementRules{}.Changed(change))

	changed := *entry.Guest
	changed.ChangeRules(change)
	changes = differences(entry.Rules(), changed.Rules())
	if len(changes) == 0 && !changed.LastingRules().Equal(entry.Guest.LastingRules()) {
		changes = []string{"placement rules: no longer end with its automatic restart"}
	}
	return changes, nil
}

// Check refuses an invalid or contradictory change, and returns the rules after it. It warns of those that the guest then breaks.
func Check(ctx context.Context, d deps.Deps, entry registration.Entry, change api.RuleChange) (placement.Rules, error) {
	if err := checkValues(ctx, d, change); err != nil {
		return placement.Rules{}, err
	}
	after, err := changedRules(placement.MemberOf(entry), change, d.Members(ctx))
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
	entry, isRegistered := d.Registry.Lookup(uuid)
	onlyRemoves := api.PlacementRules{}.Changed(change).IsZero()
	if !isRegistered && onlyRemoves {
		return nil
	}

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
	stored := d.Rules(uuid, d.Members(ctx))
	if why := stored.Contradiction(); why != "" {
		api.Warn(ctx, api.WarnPlacement, "", "%s; end that with 'virtlvm guest set %s --together \"\"'", why, api.Quote(entry.Name))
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
	if !after.HasGroup() {
		return after, nil
	}
	if after.Apart == after.Together {
		return after, deps.BadRequest("%s cannot be both its keep-apart and its keep-together group", after.Apart)
	}

	before.Layout = layout()
	after.Layout = before.Layout.With(after.Member)
	if why := after.Contradiction(); why != "" && before.Contradiction() == "" {
		return after, deps.BadRequest("%s; change the rules of the other guests first, or specify another group", why)
	}
	return after, nil
}

func checkValues(ctx context.Context, d deps.Deps, change api.RuleChange) error {
	const advice = "specify one name of up to 64 letters, digits, dots, dashes and underscores"
	values := api.PlacementRules{}.Changed(change)
	if !validGroup.MatchString(values.Apart) {
		return deps.BadRequest("invalid keep-apart group %q; %s", values.Apart, advice)
	}
	if !validGroup.MatchString(values.Together) {
		return deps.BadRequest("invalid keep-together group %q; %s", values.Together, advice)
	}
	if len(values.Hosts) == 0 {
		return nil
	}

	// An incomplete list of hosts matters only if it lacks a name.
	known, listErr := d.Engine.Hosts(ctx)
	for _, host := range values.Hosts {
		if known[host] == nil {
			return cmp.Or(listErr, deps.BadRequest("unknown host %q; see 'virtlvm host list'", host))
		}
	}
	return nil
}

func differences(before, after api.PlacementRules) []string {
	var changes []string
	compare := func(rule, old, now, absent string) {
		if old != now {
			changes = append(changes, rule+": "+cmp.Or(now, absent)+" instead of "+cmp.Or(old, absent))
		}
	}
	compare("allowed hosts", strings.Join(before.Hosts, ", "), strings.Join(after.Hosts, ", "), "all")
	compare("keep-apart group", before.Apart, after.Apart, "none")
	compare("keep-together group", before.Together, after.Together, "none")
	return changes
}

// warnOfOlderHosts names the hosts that would ignore new rules. Release 0.5.0 knows only those in a restart policy.
func warnOfOlderHosts(ctx context.Context, d deps.Deps, entry registration.Entry, added api.PlacementRules) {
	isInPolicy := entry.Guest.HA != nil && added.Together == ""
	if added.IsZero() || isInPolicy {
		return
	}
	live, err := d.Engine.LiveHosts(ctx, entry.Volume.VG)
	tolerate.Warn(ctx, "check the releases of the other hosts", err)
	for _, host := range live {
		if IsOlder(ctx, d, host) {
			api.Warn(ctx, api.WarnOutdated, host, "virtlvm on %s ignores this placement rule; upgrade it", host)
		}
	}
}

// IsOlder reports whether a host is known to run release 0.5.0, which has no keep-together groups.
func IsOlder(ctx context.Context, d deps.Deps, host string) bool {
	if host == d.Host {
		return false
	}
	hello, err := api.CallHello.Do(ctx, d.Peers, host, api.None{})
	tolerate.Log(ctx, "query the release of a host", err)
	return err == nil && !slices.Contains(hello.Version.Features, api.FeatureSafeDefaults)
}
