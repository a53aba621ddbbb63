package api

import "time"

// Routes of the lock manager.
const (
	RouteLocks    = "/v1/locks"          // GET ?vg=NAME&cluster=true -> []Lock
	RouteLock     = "/v1/locks/show"     // GET ?volume=VG/LV -> Lock
	RouteStale    = "/v1/locks/stale"    // GET ?vg=NAME -> []StaleHint
	RouteWhere    = "/v1/locks/where"    // GET ?volume=VG/LV&op=OP&on=HOST -> Endpoint
	RouteTransfer = "/v1/locks/transfer" // POST TransferRequest -> TransferResult
	RouteHosts    = "/v1/hosts"          // GET -> []Host
)

// Sources of holder information.
const (
	KnownLease   = "lease"   // read from its lease on the shared storage
	KnownHint    = "hint"    // the lease cannot be read; the recorded host was asked and holds it
	KnownPeers   = "peers"   // there is no lease, or it cannot be read; every host was asked
	KnownUnknown = "unknown" // the lease cannot be read, and not every host has answered
)

// Values of a condition on a host that may be unreachable.
const (
	Yes     = "yes"
	No      = "no"
	Unknown = "unknown"
)

// Purposes for which a host holds a volume.
const (
	UseGuest    = "guest"
	UseOperator = "operator" // `virtlvm volume activate`
	UseRetained = "retained" // unused; kept for a quick restart or after a transfer
	UseCommand  = "command"  // a background command
	UseEnding   = "ending"   // about to be released
)

// Lock describes the holders of a volume across the cluster.
type Lock struct {
	Volume string `json:"volume"` // "vg/lv"
	UUID   string `json:"uuid"`   // LV uuid
	Known  string `json:"known"`  // source of the information: "lease", "hint", "peers" or "unknown"
	// Hosts that hold the lock or have the volume active. An empty list means free, unless `known` is "unknown".
	Hosts      []LockHost    `json:"hosts"`
	Converting bool          `json:"converting,omitempty"` // a host is changing the lock mode; repeat the query
	Attr       string        `json:"lv_attr,omitempty"`    // LVM attributes on this host; omitted from listings
	Recorded   *RecordedHost `json:"recorded,omitempty"`   // last known holder, if the current one is unknown
	Silent     []string      `json:"silent,omitempty"`     // hosts that did not respond
	Problem    string        `json:"problem,omitempty"`
}

// LockHost is a host that holds a volume, or has it active.
type LockHost struct {
	Holder
	Self   bool      `json:"self,omitempty"`   // this is the responding host
	Since  time.Time `json:"since,omitzero"`   // when the responding host first observed this holder
	Active string    `json:"active"`           // "yes", "no" or "unknown"
	Open   string    `json:"open"`             // "yes", "no" or "unknown"
	Use    string    `json:"use,omitempty"`    // "guest", "operator", "retained", "command" or "ending", if known
	Orphan bool      `json:"orphan,omitempty"` // lvmlockd has exited, but the lock remains in effect
	Guests []string  `json:"guests"`           // guests that use the volume, or last used a retained one
}

// RecordedHost is the last observed holder of a volume.
type RecordedHost struct {
	Host string    `json:"host"` // empty if there was no holder or more than one
	Mode string    `json:"mode"`
	At   time.Time `json:"at"` // time of the first such observation
}

// StaleHint is a recorded holder that a later observation contradicted.
type StaleHint struct {
	Volume string    `json:"volume"`
	Was    string    `json:"was"`  // recorded: "kvm-a(ex)", "nobody"
	Host   string    `json:"host"` // observed holder; empty if there is none or more than one
	Mode   string    `json:"mode"`
	At     time.Time `json:"at"`
}

// Values of Endpoint.Op. All except OpRead need exclusive access.
const (
	OpRead     = "read"
	OpWrite    = "write"
	OpResize   = "resize"
	OpSnapshot = "snapshot"
	OpDelete   = "delete"
)

// Values of Endpoint.Reason.
const (
	ReasonExplicit = "explicit" // the caller named it
	ReasonHolder   = "holder"   // it holds the volume
	ReasonGuest    = "guest"    // a guest there uses the volume
	ReasonUp       = "up"       // the volume is free and this is the first live host
)

// Endpoint is the host on which an operation on a volume should run.
type Endpoint struct {
	Volume string `json:"volume"`
	Op     string `json:"op"`
	Host   string `json:"host"`
	HostID int    `json:"host_id"` // sanlock host ID
	Self   bool   `json:"self"`    // this is the responding host
	Reason string `json:"reason"`  // "explicit", "holder", "guest" or "up" (first live host)
	Text   string `json:"text"`    // human-readable reason
}

// TransferRequest moves the locks of volumes to a host.
type TransferRequest struct {
	Volumes []string `json:"volumes,omitempty"` // "vg/lv"
	Guest   string   `json:"guest,omitempty"`   // alternatively, all volumes held for this guest
	To      string   `json:"to"`                // destination host
	Wait    bool     `json:"wait,omitempty"`    // wait for the leases of unreachable holders to expire
}

// TransferResult reports each volume of a transfer, including those that failed.
type TransferResult struct {
	To      string     `json:"to"`
	Command int64      `json:"command"` // ID of the journal record
	Volumes []Transfer `json:"volumes"`
}

// Transfer is the result for one volume.
type Transfer struct {
	Volume string `json:"volume"`
	From   string `json:"from,omitempty"` // previous holder, if any
	Moved  bool   `json:"moved"`          // false without an error if the destination already held it
	Error  *Error `json:"error,omitempty"`
}

// Host is a lockspace member or a configured peer.
type Host struct {
	Name   string   `json:"name"`    // "host_id N" if the name is unknown
	HostID int      `json:"host_id"` // sanlock host ID
	VGs    []string `json:"vgs"`     // volume groups whose lockspaces it has joined
	Self   bool     `json:"self,omitempty"`
	// Worst sanlock state across lockspaces: "live", "fail", "dead" (also after leaving) or "unknown". Empty if the
	// host shares no lockspace with this one.
	State     string      `json:"state"`
	Age       int         `json:"age"`               // seconds since the last observed lease renewal; -1 if unknown
	FreeIn    int         `json:"free_in,omitempty"` // seconds until the leases of a failed host expire
	Exclusive int         `json:"exclusive"`         // number of exclusive locks; -1 if unknown
	Shared    int         `json:"shared"`            // number of shared locks; -1 if unknown
	Daemon    *HostDaemon `json:"daemon,omitempty"`  // absent if the daemon was not queried or did not respond
	Problem   string      `json:"problem,omitempty"`
	Drained   bool        `json:"drained,omitempty"` // it is out of placement, or was when it last answered
}

// HostDaemon describes the daemon of a host.
type HostDaemon struct {
	Version string        `json:"version"`
	Latency time.Duration `json:"latency"`           // round-trip time in nanoseconds; 0 for this host
	Clock   time.Duration `json:"clock_difference"`  // nanoseconds by which its clock is ahead, within half the latency
	Drained bool          `json:"drained,omitempty"` // the host is out of placement
	Lacks   []string      `json:"lacks,omitempty"`   // features that only a later release has
}

// Incident is a change that the daemon observed but did not cause.
type Incident struct {
	At      time.Time `json:"at"`
	Kind    string    `json:"kind"`    // such as "activated", "deactivated", "mode", "host" or "unsafe-job"
	Subject string    `json:"subject"` // "vg/lv", a volume group, or a host
	Text    string    `json:"text"`
}

// Kinds of incidents.
const (
	EventActivated   = "activated"   // out-of-band activation
	EventDeactivated = "deactivated" // out-of-band deactivation
	EventMode        = "mode"        // out-of-band lock conversion
	EventHost        = "host"        // a host joined, left or failed
	EventGuest       = "guest"       // a registered guest was restarted, or its local copy was set aside
	EventUnopened    = "unopened"    // libvirt could not open an inactive volume
)

// YesNo returns Yes or No.
func YesNo(b bool) string {
	if b {
		return Yes
	}
	return No
}
