// Package guestcheck is what commands find out about a guest in the cluster before they change it: whether it is shut off,
// protected or absent, whether its name is free, and whether another host could restart it.
package guestcheck

import (
	"context"
	"errors"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/running"
)

// Entries has the records of the registered guests.
type Entries interface {
	Lookup(guest string) (registration.Entry, bool)
}

// ShutOff is for a command that changes every host's copy of a guest. It refuses a guest that runs, may be running
// or is about to be restarted, and one that a live host cannot account for. verb names the command.
func ShutOff(registry Entries, g lookup.Guest, verb string) error {
	e, _ := registry.Lookup(g.UUID)
	isHA := e.Guest != nil && e.Guest.HA != nil
	switch {
	case g.State == api.Unknown:
		return refuse.Undetermined("cannot %s guest %s: cannot determine whether it is running on %s; see %s there",
			verb, g.Name, g.Host, api.Advise("virtlvm status"))
	case g.Running():
		return refuse.InUse("cannot %s guest %s: it is %s on %s; stop it with %s",
			verb, g.Name, g.State, g.Host, api.Advise("virtlvm guest stop %s", g.Name))
	case g.Hosts.Err() != nil:
		return refuse.Undetermined("cannot %s guest %s: %v; see %s", verb, g.Name, g.Hosts.Err(), api.Advise("virtlvm host list"))
	case e.Err != nil:
		return e.Err
	case isHA && e.Guest.Run.Wanted:
		return refuse.InUse("cannot %s guest %s: it is due to be restarted automatically; stop it with %s",
			verb, g.Name, api.Advise("virtlvm guest stop %s", g.Name))
	}
	for _, c := range g.Copies {
		if c.Digest == "" {
			return refuse.Unsupported("cannot %s guest %s: its definition on %s is unreadable; repair it", verb, g.Name, c.Host)
		}
	}
	return nil
}

// Protected reports whether a guest has delete protection. A damaged record gives none, so that its guest can be deleted.
func Protected(ctx context.Context, records record.Store, uuid string) (bool, error) {
	r, err := records.Read(ctx, uuid, "")
	if errors.Is(err, record.ErrNone) || record.IsDamaged(err) {
		return false, nil
	}
	return r.Protected(), err
}

// NoFreeze reports whether freezing is turned off for a guest. An unreadable record must not prevent a backup.
func NoFreeze(ctx context.Context, records record.Store, uuid string) bool {
	r, err := records.Read(ctx, uuid, "")
	tolerate.Warn(ctx, "determine whether freezing is turned off for the guest", err)
	return r.NoFreeze()
}

// Rules returns the placement rules of a guest. layout is called only for a member of a group.
func Rules(registry Entries, uuid string, layout func() placement.Layout) placement.Rules {
	e, _ := registry.Lookup(uuid)
	r := placement.Rules{Member: placement.MemberOf(e)}
	if r.HasGroup() {
		r.Layout = layout()
	}
	return r
}

// Layouts reads on which hosts the members of groups are.
type Layouts interface {
	Members(context.Context) placement.Layout
}

// Members returns a function that reads the hosts of the members of groups when they are first needed.
func Members(ctx context.Context, registry Layouts) func() placement.Layout {
	return lazy.Value(func() placement.Layout { return registry.Members(ctx) })
}

// RunsBackupTest reports whether the guest of a backup test is known to run on this host.
func RunsBackupTest(guests lookup.Guests) bool {
	now, _ := guests.Observe() //nolint:errcheck // the engine reports what is unreadable
	for _, g := range now.ByUUID {
		if g.Alive != running.Gone && strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			return true
		}
	}
	return false
}

// Listings has the volumes of the volume groups.
type Listings interface {
	CachedTagged(tag string) []model.Volume
	Inventory(ctx context.Context, vg string) ([]model.Volume, error)
}

// Grants is access.Read for an administrator, to whom a missing VG must not look like the absence of grants.
func Grants(ctx context.Context, records record.Store, listings Listings) ([]api.Grant, error) {
	known := listings.CachedTagged(model.TagRecord + model.ClusterRecord)
	grants, err := access.Read(ctx, records)
	if err != nil || len(grants) > 0 || len(known) == 0 {
		return grants, err
	}
	volumes, err := listings.Inventory(ctx, known[0].VG)
	if err != nil || volumes != nil {
		return grants, err
	}
	return grants, api.Errorf(api.KindLocking, "cannot read the grants: volume group %s was not found; see %s",
		known[0].VG, api.Advise("virtlvm status"))
}
