package guestcheck

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/peer/hosts"
)

// AbsentGuest is a definition on a host that is down or was removed, as that host last reported it.
type AbsentGuest struct {
	volume.ReportedGuest
	Host string
}

// Absences finds the guests that are defined only on hosts which are down or were removed.
type Absences struct {
	StateDir string
	Engine   interface {
		hosts.Lister
		Removed(host string) bool
		CachedTagged(tag string) []model.Volume
	}
	Registry interface{ Registered(guest string) bool }
}

// Find returns the guest with a name or UUID, or the zero value. One that was deleted since the report does not count.
func (a Absences) Find(ctx context.Context, guest string) AbsentGuest {
	reports, err := profile.In(a.StateDir).All()
	tolerate.Log(ctx, "read the definitions of the other hosts", err) // the tags of its volumes still show a guest
	_, down, err := a.Engine.Membership(ctx)
	tolerate.Log(ctx, "list the hosts", err) // likewise

	for _, host := range slices.Sorted(maps.Keys(reports)) {
		if !slices.Contains(down, host) && !a.Engine.Removed(host) {
			continue
		}
		notices := a.Engine.CachedTagged(model.TagDeleted + host)
		for _, g := range reports[host] {
			wasDeleted := slices.ContainsFunc(notices, func(record model.Volume) bool { return record.HasTag(model.TagRecord + g.UUID) })
			if (g.Name == guest || g.UUID == guest) && !wasDeleted {
				return AbsentGuest{ReportedGuest: g, Host: host}
			}
		}
	}
	return AbsentGuest{}
}

// Explain returns the error for a guest that no live host has. That is unknown, unless a host which is down or was removed has
// reported the guest with volumes.
func (a Absences) Explain(ctx context.Context, guest string, unknown error) error {
	g := a.Find(ctx, guest)
	if len(g.Volumes) == 0 || a.Registry.Registered(g.UUID) {
		return unknown
	}
	const remedy = "to define it from a backup on its surviving disks, run %s"
	restore := api.Advise("virtlvm backup restore %s --keep-disks --dir DIR", g.Name)
	if a.Engine.Removed(g.Host) {
		return api.Errorf(api.KindNotFound, "guest %s was defined only on %s, which has been removed; "+remedy, g.Name, g.Host, restore)
	}
	return api.Errorf(api.KindNotFound, "guest %s is defined only on %s, which is down; "+remedy+", or start that host",
		g.Name, g.Host, restore)
}
