package register

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/engine/activation"
)

// unregister is guest.unregister.
type unregister struct{ membership.Base }

// Place implements deps.Command. A saved guest stays with its image.
func (k unregister) Place(ctx context.Context, a api.RegisterArgs) (string, error) {
	//nolint:errcheck // Plan reports the error
	if e, _ := k.FindRegistered(ctx, a.Guest); e.Err == nil && e.Guest != nil && e.Guest.Run.SavedOn() != "" {
		host := e.Guest.Run.SavedOn()
		if host == k.Host || api.CallGuest.Send(ctx, k.Peers, host, api.GuestQuery{UUID: e.UUID}) == nil {
			return host, nil
		}
	}
	return k.RecordHolder(ctx, a.Guest), nil
}

func (k unregister) Plan(ctx context.Context, a api.RegisterArgs) (command.Plan, error) {
	e, err := k.FindRegistered(ctx, a.Guest)
	if dom, _, missing := k.Local().Find(a.Guest); err != nil && missing == nil {
		e.Name, e.UUID = dom.Name, dom.UUID
	}
	if vg := k.Registry.Stranded(ctx, e.UUID); vg != "" {
		return membership.Plan{Guest: e.Name, UUID: e.UUID, Record: record.VolumeName(vg, e.UUID), Stranded: true}.Encode()
	}
	if err == nil && e.Err == nil && e.Guest != nil {
		if host := e.Guest.Run.SavedOn(); host != "" && host != k.Host {
			err = deps.InUse("guest %s has a managed-save image on %s; unregister it when that host responds, without --host, "+
				"or first boot it without its saved memory with 'virtlvm guest start %[1]s --discard-saved'", e.Name, host)
		}
	}
	if err == nil && e.Err == nil && e.Guest != nil && e.Guest.HA != nil {
		err = deps.InUse("guest %s is restarted automatically; run 'virtlvm ha disable %[1]s' first", e.Name)
	}
	if err != nil {
		return command.Plan{}, err
	}
	return membership.Plan{Guest: e.Name, UUID: e.UUID, Record: e.Volume.Name()}.Encode()
}

func (k unregister) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	if vg, _, _ := strings.Cut(p.Record, "/"); p.Stranded {
		done := deps.Done("guest %s is no longer registered; volume group %s with its record was not found, so every host keeps its definition and state", p.Guest, vg)
		return k.Perform(ctx, c, "unregister "+p.Guest, done, func() error { return k.Registry.Abandon(ctx, p.UUID, vg) })
	}
	done := deps.Done("guest %s is no longer registered; %s has its newest definition and state", p.Guest, k.Host)
	return k.Perform(ctx, c, "unregister "+p.Guest, done, func() error {
		err := k.Registry.Unregister(ctx, activation.Work{Key: c.Key, Guest: p.UUID}, p.UUID, p.Record)
		if deps.IsNotFound(err) { // an earlier attempt has removed the record
			err = nil
		}
		if err != nil {
			return err
		}
		return k.Local().Runs.Mark(p.UUID) // a host that was down may have run it with an older definition
	})
}

func (k unregister) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.InvestigateRecord(ctx, c, func(_ registration.Entry, registered bool, _ membership.Plan) bool { return !registered })
}
