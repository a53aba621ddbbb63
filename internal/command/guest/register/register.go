package register

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// register is guest.register.
type register struct{ membership.Base }

// Place implements deps.Command. The current copy of the guest is the one to register.
func (k register) Place(ctx context.Context, a api.RegisterArgs) (string, error) {
	if k.Registered(a.Guest) {
		return "", nil
	}
	return k.HostOf(ctx, a.Guest)
}

func (k register) Plan(ctx context.Context, a api.RegisterArgs) (command.Plan, error) {
	switch e, err := k.FindRegistered(ctx, a.Guest); {
	case err == nil && e.Err != nil:
		return command.Plan{}, e.Err
	case err == nil:
		if dom, _, err := k.Local().Find(a.Guest); err == nil && dom.UUID != e.UUID {
			return command.Plan{}, deps.InUse("another guest named %s is registered (UUID %s); rename this one with 'virsh domrename'", a.Guest, e.UUID)
		}
		return membership.Plan{Guest: e.Name, UUID: e.UUID, Record: e.Volume.Name()}.Encode()
	case api.KindOf(err) != api.KindNotFound:
		return command.Plan{}, err
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err == nil {
		err = cmp.Or(g.CheckHere(), g.CheckNotSavedElsewhere())
	}
	if err != nil {
		return command.Plan{}, err
	}
	if why := g.Stale(k.Host); why != "" {
		return command.Plan{}, deps.InUse("cannot register %s from %s: %s; register it with --host %s", a.Guest, k.Host, why, g.Host)
	}
	if !g.Running() && k.Lookup().Outdated(ctx, g.Copy) {
		return command.Plan{}, deps.InUse("cannot register %s: its definition on %s has a disk that is missing or outdated; start the host on which it last ran, or correct it with 'virsh edit'", a.Guest, g.Host)
	}
	dom, running, err := k.Local().Find(a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	disks, err := k.eligible(ctx, dom, running)
	if err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err), "cannot register %s: %v", a.Guest, err)
	}
	p := membership.Plan{Guest: dom.Name, UUID: dom.UUID, Record: record.VolumeName(disks[0].VG, dom.UUID), Disks: model.Names(disks)}
	api.WarnAll(ctx, api.WarnNotChecked, g.Caveats())
	return p.Encode()
}

// eligible returns the exclusive disks of a guest that can be registered from this host.
func (k register) eligible(ctx context.Context, dom *domain.Domain, running bool) ([]model.Volume, error) {
	switch defined, err := k.Local().Defined(dom.Name); {
	case err != nil:
		return nil, err
	case defined == nil || defined.UUID != dom.UUID:
		return nil, deps.BadRequest("it is transient; give it a definition on %s with 'virsh define'", k.Host)
	}
	disks, err := k.ExclusiveDisks(ctx, dom)
	if err != nil {
		return nil, err
	}
	if len(disks) == 0 {
		return nil, deps.Unsupported("it has no writable disk on an exclusively locked volume of a sanlock volume group; see 'virtlvm guest move --to-vg'")
	}
	for _, v := range disks {
		if err := k.UnlessRetained(ctx, v, k.Engine.Free(ctx, activation.Work{Guest: dom.UUID}, v, model.RoleWritable)); err != nil {
			return nil, err
		}
	}
	if dom.Saved && !running { // holding the disks here would make an outdated image look valid
		for _, v := range disks {
			host, err := k.Registry.LastHolder(ctx, v)
			if err != nil {
				return nil, err
			}
			if host != "" {
				return nil, deps.InUse("its managed-save image on %s is outdated, because %s has held %s since; run 'virsh managedsave-remove %s' first", k.Host, host, v.Name(), dom.Name)
			}
		}
	}
	for host, err := range k.Registry.Watchdogs(ctx, disks[0].VG) {
		if !api.Outdated(err) {
			continue
		}
		if there, err := api.CallGuest.Do(ctx, k.Peers, host, api.GuestQuery{UUID: dom.UUID}); err == nil && there.Defined {
			return nil, deps.Unsupported("it is also defined on %s, whose virtlvm is too old to keep that definition up to date; upgrade that host, or undefine the guest there", host)
		}
	}
	return disks, nil
}

func (k register) Finish(ctx context.Context, c command.Command, p membership.Plan, _ command.Status) (command.Verdict, error) {
	if len(p.Disks) == 0 {
		return deps.Done("guest %s is already registered", p.Guest), nil
	}
	return k.Perform(ctx, c, "register "+p.Guest, deps.Done("guest %s is registered", p.Guest), func() error {
		w := activation.Work{Key: c.Key, Guest: p.UUID}
		_, running, err := k.Local().Find(p.Guest)
		for _, name := range p.Disks {
			if err == nil && !running {
				_, err = k.Engine.Acquire(ctx, w, name, model.RoleWritable)
			}
		}
		if err != nil {
			return err
		}
		vg, _, _ := strings.Cut(p.Record, "/")
		return k.Registry.Register(ctx, w, p.UUID, p.Guest, vg)
	})
}

func (k register) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return k.InvestigateRecord(ctx, c, func(_ registration.Entry, registered bool, _ membership.Plan) bool { return registered })
}
