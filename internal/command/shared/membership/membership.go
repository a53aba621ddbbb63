// Package membership contains what the commands that change the registration of a guest share.
package membership

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// Base is what the commands share. Each does its work in Finish, which can be repeated.
type Base struct{ deps.Deps }

// Plan is the stored plan of all commands.
type Plan struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid"`
	// Record is the record's volume; for a registration, Disks are the volumes to hold.
	Record string   `json:"record"`
	Disks  []string `json:"disks,omitempty"`
	// Stranded is set if the record's VG was not found.
	Stranded bool `json:"stranded,omitempty"`
	// Switches is set if the definition decides between the images of a disk; see planSwitches.
	Switches bool `json:"switches,omitempty"`

	Keep   string               `json:"keep,omitempty"`
	Policy *registration.Policy `json:"policy,omitempty"`
	State  []string             `json:"state,omitempty"` // to reset, by gueststate.Location.Name
	Note   string               `json:"note,omitempty"`
}

// Encode returns the plan of a command whose target is the guest.
func (p Plan) Encode() (command.Plan, error) {
	return command.Plan{Targets: []command.Target{deps.GuestTarget(p.UUID, p.Guest)}, Record: p}, nil
}

// FindRegistered returns a registered guest, whose record may be unreadable.
func (k Base) FindRegistered(ctx context.Context, guest string) (registration.Entry, error) {
	k.Registry.Rescan(ctx)
	if e, ok := k.Registry.Lookup(guest); ok {
		return e, nil
	}
	if dom, _, err := k.Local().Find(guest); err == nil { // a damaged record may have lost the name
		if e, ok := k.Registry.Lookup(dom.UUID); ok {
			e.Name = dom.Name
			return e, nil
		}
	}
	return registration.Entry{}, api.Errorf(api.KindNotFound, "guest %s is not registered; see 'virtlvm guest list --cluster' and 'virtlvm guest register'", guest)
}

// FindReadable is FindRegistered for a command that needs the content of the record.
func (k Base) FindReadable(ctx context.Context, guest string) (registration.Entry, Plan, error) {
	e, err := k.FindRegistered(ctx, guest)
	if err == nil {
		err = e.Err
	}
	if err == nil && e.Guest == nil {
		err = deps.Undetermined("the record of guest %s has not been read yet; see 'virtlvm status'", guest)
	}
	return e, Plan{Guest: e.Name, UUID: e.UUID, Record: e.Volume.Name()}, err
}

// RecordHolder returns the host that has locked the record of a guest, which is the only one that can change it.
func (k Base) RecordHolder(ctx context.Context, guest string) string {
	if e, ok := k.Registry.Lookup(guest); ok {
		return k.HolderOf(ctx, e.Volume.Name())
	}
	return ""
}

// Perform turns the result of the work into a verdict. what names the work for a failure.
func (k Base) Perform(ctx context.Context, c command.Command, what string, done command.Verdict, work func() error) (command.Verdict, error) {
	err := work()
	switch {
	case deps.Retryable(ctx, err) && c.Cancelled == "":
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot %s: %v", what, err))
	}
	return k.Conclude(ctx, c.Key, done)
}

// InvestigateRecord judges a command whose executor is lost by the record, which is the same on every host.
func (k Base) InvestigateRecord(ctx context.Context, c command.Command, reached func(e registration.Entry, registered bool, p Plan) bool) (command.Verdict, error) {
	var p Plan
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm guest list --cluster'"), nil
	}
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	if _, err := k.Engine.Lookup(ctx, p.Record); err != nil && !deps.IsNotFound(err) {
		return command.Verdict{}, err
	}
	e, err := k.FindRegistered(ctx, p.UUID)
	if e.Err != nil {
		return command.Verdict{}, e.Err
	}
	if reached(e, err == nil && e.Guest != nil, p) {
		return deps.Done("the record of guest %s was updated before %s became unavailable", p.Guest, c.Executor), nil
	}
	return deps.NotDone("%s became unavailable before it had updated the record of guest %s; repeat the command", c.Executor, p.Guest), nil
}

// Result implements deps.DirectCommand.
func (Base) Result(_ context.Context, c command.Command, p Plan) any {
	return api.RegisterResult{Guest: p.Guest, UUID: p.UUID, Registered: c.Kind != api.KindGuestUnregister}
}

// ExclusiveDisks returns the volumes that only one host at a time can write for a guest.
func (k Base) ExclusiveDisks(ctx context.Context, dom *domain.Domain) (all []model.Volume, err error) {
	for _, disk := range dom.Disks {
		if disk.Role != model.RoleWritable {
			continue
		}
		v, ours, err := k.VolumeOf(ctx, dom, disk)
		if err != nil {
			return nil, err
		}
		if ours && v.LockType == model.LockDLM {
			return nil, deps.Unsupported("%s is locked through dlm, where fencing and restarts belong to the cluster stack; "+
				"manage the guest with Pacemaker (see /usr/share/doc/virtlvm/how-to/use-dlm.md)", v.Name())
		}
		if ours && v.LockType == model.LockSanlock {
			all = append(all, v)
		}
	}
	return all, nil
}
