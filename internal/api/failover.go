package api

// RouteHA is GET -> HAStatus.
const RouteHA = "/v1/ha"

// Command types for outages that leave a host alive.
const (
	KindHostEvacuate = "host.evacuate" // EvacuateHostArgs -> HostResult
	KindHASet        = "ha.set"        // HASetArgs -> HASetResult
)

// DefaultEvacuationTimeout is the time in seconds that a guest has to shut down before it restarts on another host.
const DefaultEvacuationTimeout = 120

// EvacuateHostArgs asks a host through the shared storage to stop its registered guests, so that other hosts start them.
type EvacuateHostArgs struct {
	Host    string `json:"host"`
	Timeout int64  `json:"timeout,omitempty"` // seconds after which a guest is powered off, at most 1800; 120 by default
}

// HASetResult is the result of ha.set.
type HASetResult struct {
	NetworkFailover bool `json:"network_failover"`
}

// HASetArgs changes the settings of the cluster for automatic restarts.
type HASetArgs struct {
	// Move an HA guest whose network has had no uplink for a minute, if it has one on another host.
	NetworkFailover *bool `json:"network_failover,omitempty"`
}

// HAStatus describes how the cluster meets a lost network and the shutdown of a host.
type HAStatus struct {
	NetworkFailover bool     `json:"network_failover"`
	Hosts           []HAHost `json:"hosts"` // the live hosts, sorted by name
}

// States of an HAHost.
const (
	HAHostReady       = "ready"
	HAHostUnreachable = "unreachable"
	HAHostDegraded    = "degraded"
	HAHostUnprotected = "unprotected"
)

// HAHost is one host in an HAStatus.
type HAHost struct {
	Host string `json:"host"`
	// "ready"; "unreachable"; "degraded" if its libvirt does not answer, it cannot use a LUN, or it could not restart an HA guest that
	// is allowed on it; "unprotected" if its own HA guests would not all restart elsewhere; or "unknown" if that cannot be determined.
	State string `json:"state"`
	// The takeover of the host's HostCapacity.
	Takeover string `json:"takeover,omitempty"`
	// The networks of HA guests that have lost their uplink there.
	NoUplink []string `json:"no_uplink,omitempty"`
	// Whether it migrates its guests when it shuts down. It is false if the host or its libvirt does not answer.
	MigratesAtShutdown bool `json:"migrates_at_shutdown"`
	// The guests that are leaving it, or that it is looking for another host for.
	Leaving []string `json:"leaving,omitempty"`
	// The guests that its last shutdown has sent away, and that it is about to take back.
	Returning []string `json:"returning,omitempty"`
	Detail    string   `json:"detail,omitempty"`
}
