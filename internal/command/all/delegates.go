package all

import (
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// operatorTypes are the command types of the role operator. A delegate can submit no other. Each acts on the one guest in its
// argument "guest". It has no argument that names a file, a volume or another guest, or refuses a delegate all further arguments.
var operatorTypes = []string{
	api.KindBackupCreate, api.KindBackupList,
	api.KindGuestPause, api.KindGuestReboot, api.KindGuestResume, api.KindGuestStart, api.KindGuestStop,
	api.KindSnapshotCreate, api.KindSnapshotDelete, api.KindSnapshotRevert, api.KindSnapshotRollback,
}

// TypesOf returns the command types that a role may submit.
func TypesOf(role string) []string {
	if role != api.RoleOperator {
		return []string{}
	}
	return slices.Clone(operatorTypes)
}

// Delegates enforces the rights of delegates to commands.
type Delegates struct{ Deps deps.Deps }

// Admit decides on the host that receives a request from a user in some groups.
func (g Delegates) Admit(ctx context.Context, groups []string, kind string, args json.RawMessage) (api.Delegate, error) {
	guest, err := delegatedGuest(kind, args)
	if err != nil {
		return api.Delegate{}, err
	}
	return deps.GuardOf(g.Deps).Admit(ctx, groups, guest, api.RoleOperator)
}

// Permit decides on the host that acts. It is command.Options.Permit.
func (g Delegates) Permit(ctx context.Context, delegate api.Delegate, kind string, args json.RawMessage) error {
	guest, err := delegatedGuest(kind, args)
	if err != nil {
		return err
	}
	_, err = deps.GuardOf(g.Deps).Check(ctx, delegate, guest, api.RoleOperator)
	return err
}

// delegatedGuest returns the name of the guest that a request concerns, if a grant can allow it at all.
func delegatedGuest(kind string, args json.RawMessage) (string, error) {
	if !slices.Contains(operatorTypes, kind) {
		return "", access.Denied("no grant allows %q; ask root or a member of the group virtlvm", kind)
	}
	var subject struct{ Guest, Host string }
	if err := json.Unmarshal(args, &subject); err != nil {
		return "", refuse.BadRequest("invalid arguments: %v", err)
	}
	if subject.Host != "" { // a type that preempts would interrupt the backups of that host before it refuses the argument
		return "", refuse.BadRequest("invalid arguments: %s takes no host", kind)
	}
	return subject.Guest, nil
}
