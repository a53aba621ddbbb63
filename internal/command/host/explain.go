package host

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/bulk"
)

func hostObject(name string) command.Object { return command.Object{Name: "host " + name} }

func (k drain) explain(ctx context.Context, d *command.Description, p bulk.Plan) error {
	d.Change(hostObject(p.Host), "takes guests", "", api.No)
	k.warnSaved(ctx)
	return k.Explain(ctx, d, p)
}

func (k restore) explain(ctx context.Context, d *command.Description, p bulk.Plan) error {
	d.Change(hostObject(p.Host), "takes guests", "", api.Yes)
	return k.Explain(ctx, d, p)
}

func (evacuate) explain(_ context.Context, d *command.Description, p evacuatePlan) error {
	d.Change(hostObject(p.Host), "takes guests", "", api.No)
	for _, g := range p.Guests {
		if g.To == "" {
			continue
		}
		guest := command.GuestObject(g.Guest, g.UUID)
		d.Change(guest, api.PropertyState, command.StateOn(p.Host), "restarted on "+g.To)
		d.Lose(guest, "its unwritten data, if it does not shut down in time")
	}
	return nil
}

func (remove) explain(_ context.Context, d *command.Description, p removePlan) error {
	d.Change(hostObject(p.Host), "member of the cluster", api.Yes, api.No)
	d.Lose(hostObject(p.Host), "its peer keys, and the notices that wait for it")
	for _, secret := range p.soleSecrets {
		d.Lose(command.Object{Name: secret.ref.String()}, "its copy on "+p.Host+", which "+cmp.Or(secret.need, "nothing is known to need"))
	}
	return nil
}
