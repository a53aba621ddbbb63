package host

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/placement"
)

// The checks in this file find what only an administrator can give a host.

// checkGuests lists why this host cannot run the registered guests that are allowed on it.
func (v *visit) checkGuests(ctx context.Context) {
	var guests []placement.Guest
	for _, entry := range v.Registry.Entries() {
		if entry.Guest != nil && entry.Rules().Allows(v.Host) {
			guests = append(guests, placement.Registered(entry))
		}
	}
	if len(guests) == 0 {
		return
	}

	local := v.Placement()
	local.Offline = local.Offline || v.isPreview // libvirt still lacks what the command would define
	affected := map[string][]string{}
	for i, fit := range local.Evaluate(ctx, guests...) {
		for _, problem := range fit.Problems {
			affected[problem] = append(affected[problem], guests[i].Name)
		}
	}
	for _, problem := range slices.Sorted(maps.Keys(affected)) {
		v.leave("%s cannot run %s: %s", v.Host, alarm.List(affected[problem]), problem)
	}
}

// checkMounts lists the directories of backup policies that this host cannot use.
func (v *visit) checkMounts(ctx context.Context) {
	stored, err := v.Policies().Read(ctx)
	tolerate.Warn(ctx, "check the directories of the backup policies", err)
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		policy := stored.Policies[name]
		if _, _, err := v.BackupRoots().BackupMount(ctx, policy.Dir, policy.Mount); err != nil {
			v.leave("backup policy %s needs %s mounted on %s: %s", name, policy.Dir, v.Host, api.OneLine(err.Error()))
		}
	}
}

// checkGroups lists the Unix groups of grants that this host lacks.
func (v *visit) checkGroups(ctx context.Context) {
	grants, err := access.Read(ctx, v.Records())
	tolerate.Warn(ctx, "check the groups of the grants", err)
	for _, grant := range slices.CompactFunc(grants, func(a, b api.Grant) bool { return a.Group == b.Group }) {
		_, err := account.GroupID(ctx, grant.Group)
		if errors.Is(err, account.ErrUnknown) {
			v.leave("a grant needs the group %s; connect %s to your directory service, or run %s and add its members",
				grant.Group, v.Host, api.AdviseOn(v.Host, "groupadd %s", grant.Group))
			continue
		}
		tolerate.Warn(ctx, "check the group "+grant.Group, err)
	}
}
