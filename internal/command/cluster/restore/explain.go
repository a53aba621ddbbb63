package restore

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// explain leaves out the host that copies each guest, which follows from the memory that is available at the moment.
func (k restorer) explain(ctx context.Context, d *command.Description, p plan) error {
	for _, account := range p.Guests {
		if account.State != api.AccountRestored {
			continue
		}
		guest := command.GuestObject(account.Guest, account.UUID)
		d.Change(guest, "content", "", "backup "+account.Backup)
		if k.Registry.Registered(account.UUID) || slices.Contains(p.Superseding, account.UUID) {
			d.Lose(guest, "the changes since that backup on the disks that it still has")
		}
	}

	explainSettings(d, p.Settings)
	explainNetwork(d, p.Network)
	explainGrants(d, p.Grants)

	var names []string
	for _, policy := range p.Policies {
		names = append(names, policy.Name)
		d.Change(command.Object{Name: "policy " + policy.Name}, api.PropertyState, "", "suspended")
	}
	slices.Sort(names)
	warnSuspended(ctx, names)
	return nil
}

func warnSuspended(ctx context.Context, policies []string) {
	if len(policies) > 0 {
		api.Warn(ctx, api.WarnProtection, "", "these backup policies are suspended: %s; resume each with %s",
			strings.Join(policies, ", "), api.Advise("virtlvm backup policy set NAME --resume"))
	}
}
