package admin

import (
	"slices"

	"virtlvm/internal/api"
)

// The grants of the administrator. Every system has these groups.
var (
	grantGroups = []string{"daemon", "bin"}
	grantTags   = []string{Prefix + "-red", Prefix + "-blue"}
)

func accessActions() map[string]action {
	return map[string]action{
		api.KindAccessGrant:  {1, func(a *administrator) { a.grant(pick(a, grantGroups)) }},
		api.KindAccessRevoke: {1, (*administrator).revoke},
	}
}

// grant checks that any host lists a grant as soon as the command has ended.
func (a *administrator) grant(group string) {
	args := api.AccessGrantArgs{Group: group, Tag: pick(a, grantTags), Role: pick(a, []string{api.RoleConsole, api.RoleOperator})}
	command(a, api.KindAccessGrant, args, func(granted api.Grant, _ api.Command) {
		if grants, isKnown := a.grants(); isKnown && !slices.Contains(grants, granted) {
			violated("a grant is not in effect: %+v is not among %+v", granted, grants)
		}
	})
}

// revoke is grant for the revocation of all grants of a group.
func (a *administrator) revoke() {
	group := pick(a, grantGroups)
	a.grant(group)
	command(a, api.KindAccessRevoke, api.AccessRevokeArgs{Group: group}, func(api.AccessRevokeResult, api.Command) {
		grants, _ := a.grants()
		if slices.ContainsFunc(grants, func(g api.Grant) bool { return g.Group == group }) {
			violated("a grant has outlasted its revocation: %s in %+v", group, grants)
		}
	})
}

// revokeAll removes the grants that the steps have left, because they keep the record of the cluster.
func (a *administrator) revokeAll() {
	var grants []api.Grant
	must(a.driver.Request(a.liveHosts()[0], api.RouteGrants, nil, &grants))
	for _, group := range grantGroups {
		if slices.ContainsFunc(grants, func(g api.Grant) bool { return g.Group == group }) {
			a.neutral(api.KindAccessRevoke, api.AccessRevokeArgs{Group: group})
		}
	}
}

// grants asks any host, which may be the one that a fault has hit.
func (a *administrator) grants() (grants []api.Grant, isKnown bool) {
	err := a.driver.Request(a.anyHost(), api.RouteGrants, nil, &grants)
	return grants, err == nil
}
