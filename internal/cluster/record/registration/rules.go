package registration

import (
	"cmp"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// The placement rules of a guest are stored in two places:
//
//   - Guest.OwnRules has those that guest.set has set. They are a section of their own.
//   - The restart policy, if there is one, has the allowed hosts and the keep-apart group, whichever command has set them. Release
//     0.5.0 has stored them only there, so a value in the policy takes precedence.
//
// A rule that only the policy has therefore ends with automatic restart. Use the methods below, which keep both places in step.

var rulesSection = model.SectionRules.Name

type storedRules struct {
	Version int    `json:"version"`
	ID      string `json:"id"` // of the registration
	api.PlacementRules
}

// Rules returns the placement rules in force.
func (g *Guest) Rules() api.PlacementRules {
	rules := g.OwnRules
	if g.HA == nil {
		return rules
	}
	if len(g.HA.Hosts) > 0 {
		rules.Hosts = g.HA.Hosts
	}
	rules.Apart = cmp.Or(g.HA.Apart, rules.Apart)
	return rules
}

// Rules returns the placement rules in force, which are zero if the record has never been readable.
func (e Entry) Rules() api.PlacementRules {
	if e.Guest == nil {
		return api.PlacementRules{}
	}
	return e.Guest.Rules()
}

// LastingRules returns the rules in force that would outlast automatic restart.
func (g *Guest) LastingRules() api.PlacementRules {
	rules := g.Rules()
	if len(g.OwnRules.Hosts) == 0 {
		rules.Hosts = nil
	}
	if g.OwnRules.Apart == "" {
		rules.Apart = ""
	}
	return rules
}

// ChangeRules changes rules for good.
func (g *Guest) ChangeRules(change api.RuleChange) {
	inForce := g.Rules().Changed(change)
	g.OwnRules = g.LastingRules().Changed(change)
	if g.HA == nil {
		return
	}

	policy := *g.HA
	policy.Hosts = inForce.Hosts
	policy.Apart = inForce.Apart
	g.HA = &policy
}

// SetPolicy enables automatic restart, or disables it if policy is nil. The allowed hosts and the keep-apart group of a policy
// replace those in force, even if they are empty.
func (g *Guest) SetPolicy(policy *Policy) {
	g.OwnRules = g.LastingRules()
	g.HA = policy
	if policy == nil {
		return
	}

	if len(g.OwnRules.Hosts) > 0 {
		g.OwnRules.Hosts = policy.Hosts
	}
	if g.OwnRules.Apart != "" {
		g.OwnRules.Apart = policy.Apart
	}
}

// decodeRules returns the rules of a registration, and the version of their section. That may be left from an earlier registration.
func decodeRules(s Sections, id string) (rules api.PlacementRules, version int) {
	var stored storedRules
	err := json.Unmarshal(s[rulesSection], &stored)
	if err != nil || stored.ID != id {
		return api.PlacementRules{}, stored.Version
	}
	return stored.PlacementRules, stored.Version
}

// encodeRules leaves the section alone unless the rules have changed, because a host also encodes records that it may only read.
func (g *Guest) encodeRules(s Sections) {
	if stored, _ := decodeRules(s, g.ID); stored.Equal(g.OwnRules) {
		return
	}
	if g.OwnRules.IsZero() {
		delete(s, rulesSection)
		return
	}
	s[rulesSection], _ = json.Marshal(storedRules{Version: model.SectionRules.Version, ID: g.ID, PlacementRules: g.OwnRules}) // plain data
}

// RunsOn returns the host on which the record says that the guest runs or reboots, or "". That host may have failed since.
func (r Run) RunsOn() string {
	if r.Open || r.End == EndRebooting {
		return r.Host.Name
	}
	return ""
}
