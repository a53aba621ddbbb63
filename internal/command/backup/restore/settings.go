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
)

// Settings are what a guest gets back besides its definition, if it was deleted or has lost its record.
type Settings struct {
	Register bool        `json:"register,omitempty"`
	HA       *api.HAArgs `json:"ha,omitempty"`
	Protect  bool        `json:"protect,omitempty"`
	NoFreeze bool        `json:"no_freeze,omitempty"`
}

// SettingsOf returns those in a backup. It leaves out the allowed hosts that this cluster lacks.
func SettingsOf(ctx context.Context, d deps.Deps, m backupdir.Manifest) Settings {
	wasRegistered := m.Registered != nil && *m.Registered
	s := Settings{Register: wasRegistered, HA: m.HA, Protect: m.Settings.Protected, NoFreeze: m.Settings.NoFreeze}
	if m.Registered == nil {
		api.Warn(ctx, api.WarnProtection, "", "backup %s does not record whether guest %s was restarted automatically; "+
			"see 'virtlvm ha enable %s'", m.ID, m.Guest, api.Quote(m.Guest))
	}
	if m.HA == nil || m.HA.Hosts == nil {
		return s
	}
	cluster, err := d.Engine.Hosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // the warning names all that are not found
	var known, unknown []string
	for _, host := range *m.HA.Hosts {
		if cluster[host] != nil {
			known = append(known, host)
		} else {
			unknown = append(unknown, host)
		}
	}
	if len(unknown) > 0 {
		api.Warn(ctx, api.WarnPlacement, "", "this cluster has no host %s, so guest %s may restart on %s; see 'virtlvm ha enable --hosts'",
			strings.Join(unknown, " or "), m.Guest, cmp.Or(strings.Join(known, " or "), "any host"))
	}
	s.HA = new(*m.HA)
	s.HA.Hosts = nil
	if known != nil {
		s.HA.Hosts = &known
	}
	return s
}

// Requests returns one command for each setting, so that a failure loses no other.
func (s Settings) Requests(guest string) (all []api.CommandRequest) {
	if s.Register {
		all = append(all, command.NewRequest(api.KindGuestRegister, "", api.RegisterArgs{Guest: guest}))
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
