package register

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/engine/message"
)

// planRenewal plans the registration of a guest that has lost its record, but none of its disks.
func (k register) planRenewal(ctx context.Context, name string) (command.Plan, error) {
	k.Registry.Rescan(ctx)
	guest, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return command.Plan{}, err
	}
	lost, err := loss.Assess(ctx, k.Deps, guest.UUID, loss.VolumesOf(guest.Disks))
	if err != nil {
		return command.Plan{}, err
	}
	switch {
	case len(lost.Volumes) > 0:
		return command.Plan{}, refuse.InUse("guest %s has lost %s; run %s", name, lost, message.Restore(name))
	case !lost.Record && k.Registry.Registered(guest.UUID):
		return k.plan(ctx, api.RegisterArgs{Guest: name})
	case guest.Running() && !stopfirst.Applies(ctx, guest):
		return command.Plan{}, refuse.InUse("guest %s is running on %s, and may hold its record; shut it down first", name, guest.Host)
	}
	if err := guest.CheckNotSavedElsewhere(); err != nil {
		return command.Plan{}, err
	}
	if err := guest.CheckNotStale(); err != nil {
		return command.Plan{}, err
	}
	if differences := guest.Differences(); guest.Registered && len(differences) > 0 {
		return command.Plan{}, refuse.InUse("the definitions of guest %s differ: %s; correct that with %s",
			name, differences[0], api.Advise("virsh edit"))
	}

	dom, _, err := k.Local().Find(name)
	if err != nil {
		return command.Plan{}, err
	}
	disks, err := k.eligibleDisks(ctx, dom, guest.Running())
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot register %s: %v", name, err)
	}
	vg := disks[0].VG
	if lost.Strands(disks[0].Name()) {
		vg, err = loss.Refuge(ctx, k.Deps)
		if err != nil {
			return command.Plan{}, err
		}
	}
	if lost.Record {
		api.Warn(ctx, api.WarnProtection, "", "the new record of guest %s has no snapshots, delete protection or freeze setting", name)
	}
	remembered := k.Registry.LostRegistration(ctx, dom.UUID)
	plan := membership.Plan{
		Guest: dom.Name, UUID: dom.UUID, Record: record.VolumeName(vg, dom.UUID), Disks: model.Names(disks),
		Lost: lost, Policy: remembered.HA, Rules: remembered.Rules,
	}
	planned := plan.CommandPlan()
	if guest.Running() {
		planned.Stop.Guest = guest.Name
	}
	return planned, nil
}

// lastHost returns the host on which a guest has run last, and which therefore has its newest NVRAM and TPM state, or "".
func (k register) lastHost(ctx context.Context, name string) string {
	guest, _ := k.Lookup().Resolve(ctx, name) //nolint:errcheck // Plan reports the error
	last := guest.Copy
	for _, c := range guest.Copies {
		if guest.Registered && c.LastRun.After(last.LastRun) {
			last = c
		}
	}
	if last.Host == k.Host {
		return ""
	}
	return last.Host
}

// restorePolicy gives a renewed registration the restart policy and the placement rules of the lost one.
func (k register) restorePolicy(ctx context.Context, plan membership.Plan) error {
	if plan.Policy == nil && plan.Rules.IsZero() {
		return nil
	}
	return k.Registry.Change(ctx, plan.UUID, func(guest *registration.Guest) error {
		guest.HA = plan.Policy
		guest.OwnRules = plan.Rules
		return nil
	})
}
