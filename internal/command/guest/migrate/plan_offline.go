package migrate

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// planOffline plans a cold migration, which moves the definition and any retained locks. A free volume needs no lock
// until the guest starts.
func (k Migration) planOffline(ctx context.Context, p MigrationPlan) (command.Plan, error) {
	g, err := k.Lookup().Resolve(ctx, p.Guest)
	if err == nil {
		err = g.CheckCurrent()
	}
	if err != nil {
		return command.Plan{}, err
	}
	dom, running, err := k.Local().Find(p.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	switch {
	case running:
		return command.Plan{}, deps.InUse("guest %s is running on %s; shut it down, or omit --offline", p.Guest, k.Host)
	case k.Registered(dom.UUID):
		return command.Plan{}, deps.BadRequest("guest %s is registered, so %s already has its definition and state; run 'virtlvm guest start %[1]s --on %[2]s', or unregister it first", p.Guest, p.To)
	case dom.Err != nil:
		return command.Plan{}, deps.Unsupported("cannot migrate %s: %v", p.Guest, dom.Err)
	case dom.Saved:
		return command.Plan{}, deps.SavedImage(p.Guest, "its disks")
	case p.AutoConverge:
		return command.Plan{}, deps.BadRequest("guest %s is shut off; --auto-converge applies only to live migration", p.Guest)
	}
	p.UUID, p.Persistent = dom.UUID, true
	if err := k.destinationFree(ctx, &p); err != nil {
		return command.Plan{}, err
	}
	if err := g.CheckNotSaved(); err != nil {
		return command.Plan{}, err
	}
	state, err := k.preflight(ctx, &p, dom)
	if err != nil {
		return command.Plan{}, err
	}
	targets := []command.Target{deps.GuestTarget(p.UUID, p.Guest)}
	var volumes []api.PlannedVolume
	for _, disk := range dom.Disks {
		v, ours, err := k.VolumeOf(ctx, dom, disk)
		switch {
		case err != nil && disk.Source.Optional:
			continue
		case err != nil:
			return command.Plan{}, err
		case !ours, disk.Role.Mode() != model.ModeEX, v.HasTag(model.TagShared):
			continue // shared by its nature
		}
		lock, err := k.Locks.Show(ctx, v.Name())
		if err != nil {
			return command.Plan{}, err
		}
		reason, err := deps.TransferReason(lock, p.To)
		if err != nil {
			return command.Plan{}, err
		}
		if len(holdersExcept(lock, "")) == 0 {
			reason = "shared volume group; the lock is free and is acquired when the guest starts"
		}
		p.Volumes = append(p.Volumes, v.Name())
		targets = append(targets, deps.VolumeTarget(v, false))
		volumes = append(volumes, api.PlannedVolume{Volume: v.Name(), Guest: p.Guest, Disk: disk.Target, Tier: api.TierTransfer, To: p.To, Reason: reason})
	}
	if p.URI == "" {
		if p.URI, err = k.URI(ctx, p.To); err != nil {
			return command.Plan{}, err
		}
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Volumes: append(volumes, state...)}, nil
}
