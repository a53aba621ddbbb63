package api

// HostVerdict says whether a host can run a guest.
type HostVerdict struct {
	Host   string `json:"host"`
	Fit    bool   `json:"fit"`
	Reason string `json:"reason"` // the available memory, or why the host cannot run the guest
}

// Command types that decide where guests run.
const (
	KindGuestStart  = "guest.start"  // StartArgs -> StartResult
	KindGuestStop   = "guest.stop"   // StopArgs -> StopResult
	KindHostDrain   = "host.drain"   // DrainArgs -> HostResult
	KindHostRestore = "host.restore" // HostRestoreArgs -> HostResult
	KindHostRemove  = "host.remove"  // HostRemoveArgs -> HostResult

	KindClusterBalance  = "cluster.balance"  // BalanceArgs -> HostResult
	KindClusterShutdown = "cluster.shutdown" // ShutdownArgs -> HostResult
	KindClusterStart    = "cluster.start"    // ClusterStartArgs -> HostResult
)

// Defaults of arguments.
const (
	DefaultShutdownTimeout    = 300 // seconds
	DefaultParallelMigrations = 4
)

// StartArgs starts a guest that is not running on any host.
type StartArgs struct {
	Guest string `json:"guest"`        // name
	On    string `json:"on,omitempty"` // host; by default the suitable host with the most available memory
	// Boot the guest even if it has a managed-save image, whose memory is lost.
	DiscardSaved bool `json:"discard_saved,omitempty"`
}

// StartResult is the result of guest.start.
type StartResult struct {
	Guest string        `json:"guest"`
	Host  string        `json:"host"`
	Hosts []HostVerdict `json:"hosts,omitempty"` // the hosts that were considered
}

// StopArgs stops a guest, wherever it runs.
type StopArgs struct {
	Guest   string `json:"guest"`             // name
	Force   bool   `json:"force,omitempty"`   // power the guest off instead of asking it to shut down
	Timeout int64  `json:"timeout,omitempty"` // seconds to wait for the shutdown, after which the command fails; 300 by default
}

// StopResult is the result of guest.stop.
type StopResult struct {
	Guest string `json:"guest"`
	Host  string `json:"host,omitempty"` // where it ran; absent if it was not running
}

// DrainArgs takes a host out of placement and migrates its running guests to other hosts.
type DrainArgs struct {
	Host     string `json:"host"`
	To       string `json:"to,omitempty"`       // the only destination; by default one is chosen for each guest
	Parallel int    `json:"parallel,omitempty"` // number of simultaneous migrations, at most 64; 4 by default
	// The host is shutting down. It stays in placement, gives up at migration.shutdown_deadline, and restores itself after its boot.
	Shutdown bool `json:"shutdown,omitempty"`
	// The seconds of that deadline which earlier attempts have used.
	Elapsed int64 `json:"elapsed,omitempty"`
	MigrationOptions
}

// HostRestoreArgs returns a drained host to service and migrates its guests back.
type HostRestoreArgs struct {
	Host     string `json:"host"`
	Parallel int    `json:"parallel,omitempty"` // number of simultaneous migrations, at most 64; 4 by default
	MigrationOptions
}

// HostRemoveArgs retires a host that is down.
type HostRemoveArgs struct {
	Host string `json:"host"`
	// Remove the host even if it has the only copy of a needed secret. What that secret encrypts is lost.
	LoseSecrets bool `json:"lose_secrets,omitempty"`
}

// BalanceArgs mends broken placement rules and evens out the memory of the hosts.
type BalanceArgs struct {
	Parallel int `json:"parallel,omitempty"` // number of simultaneous migrations, at most 64; 4 by default
	MigrationOptions
}

// ShutdownArgs stops all guests of all hosts, the lowest priority first.
type ShutdownArgs struct {
	Timeout int64 `json:"timeout,omitempty"` // seconds to wait for each guest; 300 by default
	Force   bool  `json:"force,omitempty"`   // power off a guest that has not shut down by then
}

// ClusterStartArgs starts the guests that cluster.shutdown has stopped, the highest priority first.
type ClusterStartArgs struct{}

// HostResult is the result of the commands for all guests of a host or of the cluster.
type HostResult struct {
	Host   string          `json:"host"`
	Guests []MigratedGuest `json:"guests"`
}

// MigratedGuest is a guest that has changed its host. One that was started has no `from`, and one that was stopped no `to`.
type MigratedGuest struct {
	Guest string `json:"guest"`
	From  string `json:"from"`
	To    string `json:"to"`
	// Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them.
	Duration int64 `json:"duration_ms,omitempty"`
	Downtime int64 `json:"downtime_ms,omitempty"` // milliseconds
}

// PlannedGuest is what a command would do with one guest.
type PlannedGuest struct {
	Guest  string        `json:"guest"`
	From   string        `json:"from,omitempty"` // the host that runs it now
	To     string        `json:"to,omitempty"`   // the host that would run it; absent if it stops or cannot move
	Reason string        `json:"reason"`
	Hosts  []HostVerdict `json:"hosts,omitempty"` // the hosts that were considered
}
