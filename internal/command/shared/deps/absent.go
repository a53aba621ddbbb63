package deps

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/engine/volume"
)

// AbsentGuest is a definition on a host that is down or was removed, as that host last reported it.
type AbsentGuest struct {
	volume.ReportedGuest
	Host string
}

// FindAbsent returns the guest with a name or UUID, or the zero value. One that was deleted since the report does not count.
func FindAbsent(ctx context.Context, d Deps, guest string) AbsentGuest {
	reports, err := profile.In(d.Dirs.State).All()
	tolerate.Log(ctx, "read the definitions of the other hosts", err) // the tags of its volumes still show a guest
	_, down, err := d.Engine.Membership(ctx)
	tolerate.Log(ctx, "list the hosts", err) // likewise

	for _, host := range slices.Sorted(maps.Keys(reports)) {
		if !slices.Contains(down, host) && !d.Engine.Removed(host) {
			continue
		}
		notices := d.Engine.CachedTagged(model.TagDeleted + host)
		for _, g := range reports[host] {
			wasDeleted := slices.ContainsFunc(notices, func(record model.Volume) bool { return record.HasTag(model.TagRecord + g.UUID) })
			if (g.Name == guest || g.UUID == guest) && !wasDeleted {
				return AbsentGuest{ReportedGuest: g, Host: host}
			}
		}
	}
	return AbsentGuest{}
}

// ExplainAbsent returns the error for a guest that no live host has. That is unknown, unless a host which is down or was removed has
// reported the guest with volumes.
func ExplainAbsent(ctx context.Context, d Deps, guest string, unknown error) error {
	g := FindAbsent(ctx, d, guest)
	if len(g.Volumes) == 0 || d.Registered(g.UUID) {
		return unknown
	}
	remedy := "to define it from a backup on its surviving disks, run " +
		api.Advise("virtlvm backup restore %s --keep-disks --dir DIR", g.Name)
	if d.Engine.Removed(g.Host) {
		return api.Errorf(api.KindNotFound, "guest %s was defined only on %s, which has been removed; %s", g.Name, g.Host, remedy)
	}
	return api.Errorf(api.KindNotFound, "guest %s is defined only on %s, which is down; %s, or start that host", g.Name, g.Host, remedy)
}
