package api

import "slices"

// PlacementRules say where a registered guest may run.
type PlacementRules struct {
	Hosts    []string `json:"hosts,omitempty"`    // its allowed hosts, sorted; absent means all
	Apart    string   `json:"apart,omitempty"`    // its keep-apart group, whose members run on different hosts where possible
	Together string   `json:"together,omitempty"` // its keep-together group, whose members run on one host where possible
}

// RuleChange changes the placement rules of a registered guest. An empty value removes that rule.
type RuleChange struct {
	Hosts    *[]string `json:"hosts,omitempty"`    // all hosts that may run the guest
	Apart    *string   `json:"apart,omitempty"`    // its keep-apart group
	Together *string   `json:"together,omitempty"` // its keep-together group
	// RemoveHost takes one host off the allowed hosts that the guest has when the change is applied.
	RemoveHost string `json:"remove_host,omitempty"`
}

// IsZero reports whether there is no rule.
func (r PlacementRules) IsZero() bool { return len(r.Hosts) == 0 && !r.HasGroup() }

// HasGroup reports whether the rules relate the guest to others.
func (r PlacementRules) HasGroup() bool { return r.Apart != "" || r.Together != "" }

// Allows reports whether a host may run the guest.
func (r PlacementRules) Allows(host string) bool {
	return len(r.Hosts) == 0 || slices.Contains(r.Hosts, host)
}

// Equal reports whether two guests have the same rules.
func (r PlacementRules) Equal(other PlacementRules) bool {
	return slices.Equal(r.Hosts, other.Hosts) && r.Apart == other.Apart && r.Together == other.Together
}

// Changed returns the rules after a change.
func (r PlacementRules) Changed(change RuleChange) PlacementRules {
	if change.Hosts != nil {
		r.Hosts = slices.Compact(slices.Sorted(slices.Values(*change.Hosts)))
	}
	if change.RemoveHost != "" {
		r.Hosts = slices.DeleteFunc(slices.Clone(r.Hosts), func(host string) bool { return host == change.RemoveHost })
	}
	if change.Apart != nil {
		r.Apart = *change.Apart
	}
	if change.Together != nil {
		r.Together = *change.Together
	}
	return r
}

// AsChange returns the change that sets these rules, and removes none.
func (r PlacementRules) AsChange() RuleChange {
	var change RuleChange
	if len(r.Hosts) > 0 {
		change.Hosts = &r.Hosts
	}
	if r.Apart != "" {
		change.Apart = &r.Apart
	}
	if r.Together != "" {
		change.Together = &r.Together
	}
	return change
}
