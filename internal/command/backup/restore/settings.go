package restore

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// Settings are what a guest gets back besides its definition, if it was deleted or has lost its record.
type Settings struct {
	Register bool                `json:"register,omitempty"`
	HA       *api.HAArgs         `json:"ha,omitempty"`
	Rules    *api.PlacementRules `json:"rules,omitempty"` // those that do not depend on HA
	Protect  bool                `json:"protect,omitempty"`
	NoFreeze bool                `json:"no_freeze,omitempty"`
}

// SettingsOf returns those in a backup. It leaves out the allowed hosts that this cluster lacks.
func SettingsOf(ctx context.Context, d deps.Deps, m backupdir.Manifest) Settings {
	wasRegistered := m.Registered != nil && *m.Registered
	s := Settings{Register: wasRegistered, HA: m.HA, Protect: m.Settings.Protected, NoFreeze: m.Settings.NoFreeze}
	if m.Registered == nil {
		api.Warn(ctx, api.WarnProtection, "", "backup %s does not record whether guest %s was restarted automatically; see %s",
			m.ID, m.Guest, api.Advise("virtlvm ha enable %s", m.Guest))
	}

	hosts := presentHosts(ctx, d, m)
	lasting := m.Settings.Rules
	if len(lasting.Hosts) > 0 {
		lasting.Hosts = hosts
	}
	if !lasting.IsZero() {
		s.Rules = &lasting
	}
	if m.HA != nil {
		s.HA = new(*m.HA)
		s.HA.Hosts = api.PlacementRules{Hosts: hosts}.AsChange().Hosts
	}
	return s
}

// presentHosts returns those of the allowed hosts in a backup that this cluster has.
func presentHosts(ctx context.Context, d deps.Deps, m backupdir.Manifest) []string {
	allowed := m.Rules().Hosts
	if len(allowed) == 0 {
		return nil
	}
	cluster, err := d.Engine.Hosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // the warning names all that are not found
	var known, unknown []string
	for _, host := range allowed {
		if cluster[host] != nil {
			known = append(known, host)
		} else {
			unknown = append(unknown, host)
		}
	}
	if len(unknown) > 0 {
		api.Warn(ctx, api.WarnPlacement, "", "this cluster has no host %s, so guest %s may run on %s; see %s",
			strings.Join(unknown, " or "), m.Guest, cmp.Or(strings.Join(known, " or "), "any host"),
			api.Advise("virtlvm guest set %s --hosts LIST", m.Guest))
	}
	return known
}

// applyTo returns the rules of a guest once it has the settings.
func (s Settings) applyTo(rules api.PlacementRules) api.PlacementRules {
	if s.Rules != nil {
		rules = *s.Rules
	}
	if s.HA != nil {
		rules = rules.Changed(api.RuleChange{Hosts: s.HA.Hosts})
	}
	return rules
}

// checkStartHere refuses to restore a guest with a start if its rules will not allow this host, which is the only one that can run it
// during the copy.
func (s Settings) checkStartHere(d deps.Deps, uuid, name string) error {
	entry, _ := d.Registry.Lookup(uuid)
	rules := s.applyTo(entry.Rules())
	if rules.Allows(d.Host) {
		return nil
	}
	return refuse.Unsupported("cannot restore and start guest %s on %s, which is not one of its allowed hosts; add --host %s",
		name, d.Host, rules.Hosts[0])
}

// Requests returns one command for each setting, so that a failure loses no other.
func (s Settings) Requests(guest string) (all []api.CommandRequest) {
	if s.Register {
		all = append(all, command.NewRequest(api.KindGuestRegister, "", api.RegisterArgs{Guest: guest}))
	}
	if s.Rules != nil {
		all = append(all, command.NewRequest(api.KindGuestSet, "", api.GuestSetArgs{Guest: guest, RuleChange: s.Rules.AsChange()}))
	}
	if s.HA != nil {
		ha := *s.HA
		ha.Guest = guest
		all = append(all, command.NewRequest(api.KindHAEnable, "", ha))
	}
	if s.Protect {
		all = append(all, command.NewRequest(api.KindGuestSet, "", api.GuestSetArgs{Guest: guest, Protect: new(true)}))
	}
	if s.NoFreeze {
		all = append(all, command.NewRequest(api.KindGuestSet, "", api.GuestSetArgs{Guest: guest, Freeze: new(false)}))
	}
	return all
}
