package api

// RouteClusterGuests lists the guests of the cluster.
const RouteClusterGuests = "/v1/cluster/guests" // GET ?guest=NAME|UUID&tag=TAG -> ClusterGuests

// Command types of registered guests.
const (
	KindGuestRegister   = "guest.register"   // RegisterArgs -> RegisterResult
	KindGuestUnregister = "guest.unregister" // RegisterArgs -> RegisterResult
	KindGuestResolve    = "guest.resolve"    // ResolveEditArgs -> RegisterResult
	KindHAEnable        = "ha.enable"        // HAArgs -> RegisterResult
	KindHADisable       = "ha.disable"       // RegisterArgs -> RegisterResult
)

// RegisterArgs selects a guest.
type RegisterArgs struct {
	Guest string `json:"guest"`
	// Renew lets guest.register replace a record that no host can read. The other command types ignore it.
	Renew bool `json:"renew,omitempty"`
}

// KeepStored is the value of ResolveEditArgs.Keep that selects the stored definition.
const KeepStored = "stored"

// ResolveEditArgs ends a conflict between edits of a definition, or gives all hosts one host's disks of an unregistered guest.
type ResolveEditArgs struct {
	Guest string `json:"guest"`
	Keep  string `json:"keep"` // the host whose edit to keep, or "stored"
}

// HAArgs enables automatic restarts. An omitted field keeps its current value.
type HAArgs struct {
	Guest       string    `json:"guest"`
	Priority    *int      `json:"priority,omitempty"`     // higher priorities restart first; default 0
	Hosts       *[]string `json:"hosts,omitempty"`        // hosts that may run the guest; empty means all
	MaxRestarts *int      `json:"max_restarts,omitempty"` // restarts without ten minutes of uptime in between; default 5
	Apart       *string   `json:"apart,omitempty"`        // keep-apart group, whose members run on different hosts; empty means none
	Delay       *int64    `json:"delay,omitempty"`        // seconds from its start to that of lower priorities, at most 3600; default 0
}

// RegisterResult is the result of the commands that change a registration.
type RegisterResult struct {
	Guest      string `json:"guest"`
	UUID       string `json:"uuid"`
	Registered bool   `json:"registered"`
}

// ClusterGuests lists each guest of the cluster once.
type ClusterGuests struct {
	Host   string         `json:"host"`   // the host that answers
	Guests []ClusterGuest `json:"guests"` // sorted by name
	// Hosts that did not answer. Their unregistered guests are missing.
	Unreachable []string `json:"unreachable,omitempty"`
	// Hosts whose leases have expired. The unregistered guests that only they define are missing.
	Down []string `json:"down,omitempty"`
}

// ClusterGuest is a guest of the cluster.
type ClusterGuest struct {
	Name  string `json:"name"`
	UUID  string `json:"uuid"`
	State string `json:"state"` // libvirt's state, "shut off" or "unknown"
	// Host on which the guest runs, or may be running if its state is unknown. During a migration, the one whose CPUs run it.
	Host       string   `json:"host,omitempty"`
	DefinedOn  []string `json:"defined_on"` // hosts that answered and have the guest
	Registered bool     `json:"registered"`
	Wanted     string   `json:"wanted,omitempty"` // of a registered guest, "running" or "stopped"
	HA         *GuestHA `json:"ha,omitempty"`     // absent unless automatic restart is enabled
	Tags       []string `json:"tags,omitempty"`   // sorted
	Problem    string   `json:"problem,omitempty"`
	// Its placement rules; absent if it has none.
	Rules PlacementRules `json:"rules,omitzero"`
	// Describes each placement rule that it breaks where it runs now.
	BrokenRules []string `json:"broken_rules,omitempty"`
}

// GuestHA is the restart policy and status of a guest.
type GuestHA struct {
	// One of "protected", "unprotected", "stopped", "waiting", "restarting", "failed", "blocked", "unknown".
	State       string   `json:"state"`
	Detail      string   `json:"detail,omitempty"`
	Priority    int      `json:"priority"`        // higher priorities restart first
	Hosts       []string `json:"hosts,omitempty"` // allowed hosts; absent means all
	Restarts    int      `json:"restarts"`        // since the guest last ran for ten minutes
	MaxRestarts int      `json:"max_restarts"`    // number of restarts after which the guest counts as failed
	Apart       string   `json:"apart,omitempty"` // its keep-apart group
	Delay       int64    `json:"delay,omitempty"` // seconds from its start to that of lower priorities
	// The host that would restart it if its own failed now.
	RestartsOn string `json:"restarts_on,omitempty"`
	// Its definition has no panic device, so a crash of its operating system goes unnoticed.
	NoPanicDevice bool `json:"no_panic_device,omitempty"`
}

// RestartHost describes a host's ability to restart guests.
type RestartHost struct {
	NoWatchdog string `json:"no_watchdog,omitempty"` // why it has no working watchdog
}
