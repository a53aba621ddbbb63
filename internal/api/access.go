package api

// Routes for delegation. Any user of a host may call them.
const (
	RouteAccess = "/v1/access"        // GET -> Access
	RouteGrants = "/v1/access/grants" // GET -> []Grant
)

// Command types that change grants.
const (
	KindAccessGrant  = "access.grant"  // AccessGrantArgs -> Grant
	KindAccessRevoke = "access.revoke" // AccessRevokeArgs -> AccessRevokeResult
)

// Roles of a grant.
const (
	RoleConsole  = "console"  // opens consoles, and reads the history
	RoleOperator = "operator" // also starts, stops, reboots and pauses, manages snapshots, and lists and takes backups
)

// DefaultMaxSnapshots is Grant.MaxSnapshots unless root sets another number.
const DefaultMaxSnapshots = 3

// Grant gives the members of a Unix group a role on the guests that have a tag. A group has one grant for each tag.
type Grant struct {
	Group string `json:"group"`
	Tag   string `json:"tag"`
	Role  string `json:"role"` // one of "console", "operator"
	// The number of snapshots that delegates may keep of each guest; 0 for the role console.
	MaxSnapshots int `json:"max_snapshots"`
}

// AccessGrantArgs creates a grant, or replaces the one with the same group and tag.
type AccessGrantArgs struct {
	Group        string `json:"group"` // name of a Unix group
	Tag          string `json:"tag"`
	Role         string `json:"role"`                    // one of "console", "operator"
	MaxSnapshots *int   `json:"max_snapshots,omitempty"` // for the role operator; by default unchanged, or 3
}

// AccessRevokeArgs removes grants. It is refused as not found if there is none.
type AccessRevokeArgs struct {
	Group string `json:"group"`
	Tag   string `json:"tag,omitempty"` // by default all grants of the group
}

// AccessRevokeResult is the result of access.revoke.
type AccessRevokeResult struct {
	Revoked []Grant `json:"revoked"`
}

// Values of Access.Level.
const (
	LevelRoot     = "root"
	LevelMember   = "member"   // of the group virtlvm
	LevelDelegate = "delegate" // has a grant
	LevelReader   = "reader"
)

// Access describes what the caller may do. Root and members may act on every guest, so they have no grants or guests here.
type Access struct {
	Level  string        `json:"level"` // one of "root", "member", "delegate", "reader"
	Grants []Grant       `json:"grants"`
	Guests []GuestAccess `json:"guests"` // sorted by name
}

// GuestAccess is what a delegate may do with one guest. Each role opens its consoles and reads its history.
type GuestAccess struct {
	Name         string   `json:"name"`
	UUID         string   `json:"uuid"`
	Role         string   `json:"role"`          // one of "console", "operator"
	Commands     []string `json:"commands"`      // the command types that the caller may submit for it
	MaxSnapshots int      `json:"max_snapshots"` // as in a grant
}

// Delegate is a user who acts by a grant on one guest. The host that receives a request vouches for it.
type Delegate struct {
	Groups []string `json:"groups"` // those of its groups that have a grant
	Guest  string   `json:"guest"`  // UUID
}

// RoutePeerDelegatedConsole is RoutePeerConsole with a DelegatedConsole.
const RoutePeerDelegatedConsole = "/v1/peer/guest/delegated-console"

// DelegatedConsole is the request of a delegate for a console on another host.
type DelegatedConsole struct {
	ConsoleRequest
	Delegate Delegate `json:"delegate"`
}
