package access

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
)

// Rights are what a user's grants allow on one guest. The zero value allows nothing.
type Rights struct {
	Role         string
	MaxSnapshots int
}

// Allow reports whether the rights include a role.
func (r Rights) Allow(role string) bool {
	switch role {
	case api.RoleConsole:
		return r.Role != ""
	case api.RoleOperator:
		return r.Role == api.RoleOperator
	}
	return false
}

// RightsOn combines the grants of some groups for a guest with some tags. A role of a later release gives nothing.
func RightsOn(grants []api.Grant, groups, tags []string) Rights {
	var rights Rights
	for _, grant := range grants {
		if !slices.Contains(groups, grant.Group) || !slices.Contains(tags, grant.Tag) {
			continue
		}
		if grant.Role == api.RoleOperator {
			rights = Rights{Role: grant.Role, MaxSnapshots: max(rights.MaxSnapshots, grant.MaxSnapshots)}
		}
		if grant.Role == api.RoleConsole && rights.Role == "" {
			rights.Role = grant.Role
		}
	}
	return rights
}

// Guard decides on the requests of delegates.
type Guard struct {
	Records record.Store
	Lookup  lookup.Lookup
}

// Admit returns the delegate for a request that needs a role on the guest with a name, or refuses it.
func (g Guard) Admit(ctx context.Context, groups []string, name, role string) (api.Delegate, error) {
	guest, err := g.Lookup.Resolve(ctx, name)
	if err != nil {
		return api.Delegate{}, err
	}
	delegate := api.Delegate{Groups: groups, Guest: guest.UUID}
	_, err = g.Judge(ctx, delegate, guest.Copy, role)
	return delegate, err
}

// Check is Admit for the host that acts. It also refuses a name that no longer leads to the guest which was admitted.
func (g Guard) Check(ctx context.Context, delegate api.Delegate, name, role string) (Rights, error) {
	guest, err := g.Lookup.Resolve(ctx, name)
	if err != nil {
		return Rights{}, err
	}
	if err := guest.CheckRefreshed(); err != nil { // the tags of a guest that runs are changed on its host
		return Rights{}, err
	}
	return g.Judge(ctx, delegate, guest.Copy, role)
}

// CheckConsole is Check for a console on this host. It asks no other, and follows the guest through a change of its name.
func (g Guard) CheckConsole(ctx context.Context, delegate api.Delegate) error {
	copies, err := g.Lookup.Copies(lookup.Query{UUID: delegate.Guest})
	if err != nil {
		return err
	}
	if delegate.Guest == "" || len(copies) == 0 {
		return api.Errorf(api.KindInUse, "the guest is not on %s any more; repeat the command", g.Lookup.Name)
	}
	_, err = g.Judge(ctx, delegate, copies[0], api.RoleConsole)
	return err
}

// Judge is Check for a guest whose name, UUID and tags the caller has read.
func (g Guard) Judge(ctx context.Context, delegate api.Delegate, guest lookup.Copy, role string) (Rights, error) {
	if guest.UUID == "" || guest.UUID != delegate.Guest {
		return Rights{}, Denied("the name %s does not identify the guest of the request any more; see %s",
			guest.Name, api.Advise("virtlvm list"))
	}
	grants, err := Read(ctx, g.Records)
	if err != nil {
		return Rights{}, Denied("%v", err)
	}

	rights := RightsOn(grants, delegate.Groups, guest.Tags)
	if rights.Role == "" {
		return Rights{}, Denied("none of your grants covers guest %s; see %s", guest.Name, api.Advise("virtlvm access list"))
	}
	if !rights.Allow(role) {
		return Rights{}, Denied("your role on guest %s is %s, but this needs %s; see %s",
			guest.Name, rights.Role, role, api.Advise("virtlvm access list"))
	}
	return rights, nil
}

// Denied returns the refusal of a delegate.
func Denied(format string, args ...any) error {
	return api.Errorf(api.KindForbidden, "permission denied: "+format, args...)
}
