// Package delegation tells which grants and guests a user has, and reduces the history to those guests.
package delegation

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/guestcheck"
)

// Service answers for the users of this host.
type Service struct {
	Host     string
	Guard    access.Guard
	Listings guestcheck.Listings
	// Admit returns the delegate for a command of a user in some groups, or refuses it.
	Admit   func(ctx context.Context, groups []string, kind string, args json.RawMessage) (api.Delegate, error)
	Manager func() *command.Manager
	Journal Journal
	History *clusterlog.Log
}

// Grants returns all grants.
func (s Service) Grants(ctx context.Context) ([]api.Grant, error) {
	return guestcheck.Grants(ctx, s.Guard.Records, s.Listings)
}

// GrantsOf returns the grants of a process with some group IDs. A group that cannot be looked up is an error only if no other
// has a grant.
func (s Service) GrantsOf(ctx context.Context, gids []uint32) ([]api.Grant, error) {
	grants, err := s.Grants(ctx)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 2*account.Patience)
	defer cancel()
	var failed error
	isMember := map[string]bool{}
	for _, group := range groupsOf(grants) {
		gid, err := account.GroupID(ctx, group)
		if err != nil && !errors.Is(err, account.ErrUnknown) {
			failed = api.WrapError(api.KindUnknown, err.Error(), err)
		}
		isMember[group] = err == nil && slices.Contains(gids, gid)
	}

	own := slices.DeleteFunc(grants, func(g api.Grant) bool { return !isMember[g.Group] })
	if len(own) == 0 {
		return own, failed
	}
	return own, nil
}

func groupsOf(grants []api.Grant) []string {
	var groups []string
	for _, g := range grants {
		groups = append(groups, g.Group)
	}
	return api.SortedSet(groups)
}

// Guests returns the guests that some grants cover, sorted by name.
func (s Service) Guests(ctx context.Context, grants []api.Grant) ([]api.GuestAccess, error) {
	guests, err := s.Guard.Lookup.CurrentCopies(ctx, "")
	if err != nil {
		return nil, err
	}
	groups := groupsOf(grants)
	own := []api.GuestAccess{}
	for _, guest := range guests {
		rights := access.RightsOn(grants, groups, guest.Tags)
		if rights.Role == "" || guest.UUID == "" {
			continue
		}
		own = append(own, api.GuestAccess{
			Name: guest.Name, UUID: guest.UUID, Role: rights.Role, Commands: all.TypesOf(rights.Role), MaxSnapshots: rights.MaxSnapshots,
		})
	}
	return own, nil
}

// AdmitCommand returns the delegate for a command of a user with some grants, or refuses it.
func (s Service) AdmitCommand(ctx context.Context, grants []api.Grant, kind string, args json.RawMessage) (api.Delegate, error) {
	return s.Admit(ctx, groupsOf(grants), kind, args)
}

// AdmitConsole is AdmitCommand for the consoles of a guest.
func (s Service) AdmitConsole(ctx context.Context, grants []api.Grant, guest string) (api.Delegate, error) {
	return s.Guard.Admit(ctx, groupsOf(grants), guest, api.RoleConsole)
}
