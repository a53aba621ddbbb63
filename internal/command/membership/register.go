package membership

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// register is guest.register.
type register struct{ base }

// Place implements deps.Command. The current copy of the guest is the one to register.
func (k register) Place(ctx context.Context, a api.RegisterArgs) (string, error) {
	if k.Registered(a.Guest) {
		return "", nil
	}
	return k.HostOf(ctx, a.Guest)
}

func (k register) Plan(ctx context.Context, a api.RegisterArgs) (command.Plan, error) {
	switch e, err := k.find(ctx, a.Guest); {
	case err == nil && e.Err != nil:
		return command.Plan{}, e.Err
	case err == nil:
		if dom, _, err := k.Local().Find(a.Guest); err == nil && dom.UUID != e.UUID {
			return command.Plan{}, deps.InUse("another guest named %s is registered (UUID %s); rename this one with 'virsh domrename'", a.Guest, e.UUID)
		}
		return plan{Guest: e.Name, UUID: e.UUID, Record: e.Volume.Name()}.encode()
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
	p := plan{Guest: dom.Name, UUID: dom.UUID, Record: record.VolumeName(disks[0].VG, dom.UUID), Disks: model.Names(disks)}
	api.WarnAll(ctx, api.WarnNotChecked, g.Caveats())
	return p.encode()
}

// eligible returns the exclusive disks of a guest that can be registered from this host.
func (k register) eligible(ctx context.Context, dom *domain.Domain, running bool) ([]model.Volume, error) {
	switch defined, err := k.Local().Defined(dom.Name); {
	case err != nil:
		return nil, err
	case defined == nil || defined.UUID != dom.UUID:
		return nil, deps.BadRequest("it is transient; give it a definition on %s with 'virsh define'", k.Host)
	}
	disks, err := k.exclusiveDisks(ctx, dom)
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

// exclusiveDisks returns the volumes that only one host at a time can write for a guest.
func (k base) exclusiveDisks(ctx context.Context, dom *domain.Domain) (all []model.Volume, err error) {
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

func (k register) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	if len(p.Disks) == 0 {
		return deps.Done("guest %s is already registered", p.Guest), nil
	}
	return k.conclude(ctx, c, "register "+p.Guest, deps.Done("guest %s is registered", p.Guest), func() error {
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
	return k.investigate(ctx, c, func(_ registration.Entry, registered bool, _ plan) bool { return registered })
}

// unregister is guest.unregister.
type unregister struct{ base }

// Place implements deps.Command. A saved guest stays with its image.
func (k unregister) Place(ctx context.Context, a api.RegisterArgs) (string, error) {
	//nolint:errcheck // Plan reports the error
	if e, _ := k.find(ctx, a.Guest); e.Err == nil && e.Guest != nil && e.Guest.Run.SavedOn() != "" {
		host := e.Guest.Run.SavedOn()
		if host == k.Host || api.CallGuest.Send(ctx, k.Peers, host, api.GuestQuery{UUID: e.UUID}) == nil {
			return host, nil
		}
	}
	return k.holder(ctx, a.Guest), nil
}

func (k unregister) Plan(ctx context.Context, a api.RegisterArgs) (command.Plan, error) {
	e, err := k.find(ctx, a.Guest)
	if dom, _, missing := k.Local().Find(a.Guest); err != nil && missing == nil {
		e.Name, e.UUID = dom.Name, dom.UUID
	}
	if vg := k.Registry.Stranded(ctx, e.UUID); vg != "" {
		return plan{Guest: e.Name, UUID: e.UUID, Record: record.VolumeName(vg, e.UUID), Stranded: true}.encode()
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
	return plan{Guest: e.Name, UUID: e.UUID, Record: e.Volume.Name()}.encode()
}

func (k unregister) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	if vg, _, _ := strings.Cut(p.Record, "/"); p.Stranded {
		done := deps.Done("guest %s is no longer registered; volume group %s with its record was not found, so every host keeps its definition and state", p.Guest, vg)
		return k.conclude(ctx, c, "unregister "+p.Guest, done, func() error { return k.Registry.Abandon(ctx, p.UUID, vg) })
	}
	done := deps.Done("guest %s is no longer registered; %s has its newest definition and state", p.Guest, k.Host)
	return k.conclude(ctx, c, "unregister "+p.Guest, done, func() error {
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
	return k.investigate(ctx, c, func(_ registration.Entry, registered bool, _ plan) bool { return !registered })
}

// resolve is guest.resolve.
type resolve struct{ base }

func (k resolve) Place(ctx context.Context, a api.ResolveEditArgs) (string, error) {
	if k.unregistered(ctx, a) {
		return a.Keep, nil
	}
	return k.holder(ctx, a.Guest), nil
}

func (k resolve) Plan(ctx context.Context, a api.ResolveEditArgs) (command.Plan, error) {
	if k.unregistered(ctx, a) {
		return k.planCopies(ctx, a)
	}
	// Hosts submit their pending edits when they are asked for the guest. Those edits are then among the choices.
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: a.Guest})
	if err != nil && !deps.IsNotFound(err) {
		return command.Plan{}, err
	}
	e, p, err := k.readable(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	choices := append(e.Guest.ConflictHosts(), api.KeepStored)
	switch _, waiting := e.Volume.HasTagOf(model.TagEdited); {
	case len(choices) == 1 && !waiting:
		return k.planStored(ctx, g, p, a.Keep)
	case a.Keep == api.KeepStored:
	case slices.Contains(choices, a.Keep):
		p.Keep = a.Keep
	case a.Keep == "" || a.Keep != e.Guest.Definition.Host:
		return command.Plan{}, deps.BadRequest("there is no conflicting edit of %s from %q; specify --keep %s", e.Name, a.Keep, strings.Join(choices, " or --keep "))
	}
	return p.encode()
}

func (k resolve) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	if p.Record == "" {
		return k.finishCopies(ctx, c, p)
	}
	done := deps.Done("guest %s keeps its stored definition%s", p.Guest, p.Note)
	if p.Keep != "" {
		done = deps.Done("guest %s has the definition that was edited on %s", p.Guest, p.Keep)
	}
	return k.conclude(ctx, c, "resolve the edits of "+p.Guest, done, func() error {
		if p.Switches {
			return k.chooseDisks(ctx, c.Key, p)
		}
		return k.Registry.Resolve(ctx, p.UUID, p.Keep)
	})
}

func (k resolve) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	if p := (plan{}); deps.DecodePlan(c, &p) == nil && p.Record == "" {
		return deps.NotDone("%s became unavailable, so other hosts may still have their own disks for guest %s; see 'virtlvm status'", c.Executor, p.Guest), nil
	}
	return k.investigate(ctx, c, func(e registration.Entry, registered bool, p plan) bool {
		return registered && len(e.Guest.Conflicts) == 0 && !p.Switches
	})
}
