// Package api defines the routes, messages and errors that the hook, the CLI, peers and the daemon exchange as
// JSON over HTTP. It uses only the standard library, because the hook links it. The comments on client messages
// are published in docs/openapi.yaml; test/openapi describes the conventions.
package api

// Protocol version. Peers and clients are compatible within one minor version.
const (
	ProtocolMajor = 1
	ProtocolMinor = 0
)

// Default paths.
const (
	// SocketPath is the socket for root and the group virtlvm.
	SocketPath         = "/run/virtlvm/virtlvm.sock"
	ReadOnlySocketPath = "/run/virtlvm/virtlvm-ro.sock" // queries from any user
	SpoolDir           = "/var/lib/virtlvm/spool"       // hook events that wait for the daemon
	// HookSettingsPath is written by the daemon for the hook: see HookSettings.
	HookSettingsPath = "/run/virtlvm/hook.json"
	// While this file exists, the hook allows every operation and only notifies the daemon.
	BreakGlassPath = "/etc/virtlvm/break-glass"
)

// Client routes. docs/openapi.yaml describes their parameters.
const (
	RouteVersion    = "/v1/version"            // GET -> Version
	RouteOpenAPI    = "/v1/openapi.yaml"       // GET -> the specification
	RouteHook       = "/v1/hook"               // POST HookCall -> HookVerdict; root only
	RouteStatus     = "/v1/status"             // GET -> Status
	RouteVolumes    = "/v1/volumes"            // GET ?vg=NAME&purposes=true&brief=true&guest_uuid=UUID -> []Volume
	RouteGuests     = "/v1/guests"             // GET ?guest=NAME|UUID -> []Guest
	RouteCommands   = "/v1/commands"           // GET -> []Command; POST CommandRequest -> Command
	RouteCommand    = "/v1/commands/{id}"      // GET -> Command
	RouteHooks      = "/v1/hooks"              // GET ?limit=N&guest=NAME -> []HookRecord, newest first
	RouteActivate   = "/v1/volumes/activate"   // POST VolumeRequest -> Command
	RouteDeactivate = "/v1/volumes/deactivate" // POST VolumeRequest -> Command
)

// Version identifies a build and its protocol.
type Version struct {
	Version       string `json:"version"`           // release, such as "0.1.0"
	Commit        string `json:"commit"`            // Git commit, or "unknown"
	Schema        int    `json:"schema"`            // journal schema version
	ProtocolMajor int    `json:"protocol_major"`    // incremented for incompatible changes
	ProtocolMinor int    `json:"protocol_minor"`    // adjacent minor versions are compatible
	Host          string `json:"host,omitempty"`    // name of the daemon's host in the cluster
	Peer          string `json:"peer,omitempty"`    // the caller's host name; only on the peer socket
	Extends       bool   `json:"extends,omitempty"` // always true
	// Features names what the daemon can do, such as "command-recovery".
	Features []string `json:"features,omitempty"`
}

// HookSettings is the configuration that the hook reads without contacting the daemon.
type HookSettings struct {
	// DeadlineSeconds bounds the time that a hook call waits without progress.
	DeadlineSeconds int `json:"deadline_seconds"`
	// MaxWaitSeconds bounds a whole hook call, unless DeadlineSeconds is longer.
	MaxWaitSeconds int `json:"max_wait_seconds,omitempty"`
}

// Defaults for HookSettings that are missing or zero.
const (
	DefaultHookDeadlineSeconds = 60
	DefaultHookMaxWaitSeconds  = 600
)

// Stamp records when an event occurred and under which libvirtd, so that stale events can be detected.
type Stamp struct {
	// BootID is /proc/sys/kernel/random/boot_id, trimmed.
	BootID string `json:"boot_id"`
	// UptimeMillis is the first field of /proc/uptime in milliseconds (its
	// resolution is 10 ms) when the event happened.
	UptimeMillis int64 `json:"uptime_millis"`
	// LibvirtdPID is the process that ran the hook (its parent).
	LibvirtdPID int `json:"libvirtd_pid"`
	// LibvirtdStart is that process's start time in clock ticks since boot
	// (field 22 of /proc/PID/stat), 0 when it could not be read.
	LibvirtdStart uint64 `json:"libvirtd_start"`
}

// HookCall is one call of the libvirt hook, as `hooks/qemu GUEST OP SUBOP EXTRA`
// with the domain XML on stdin (libvirt's hooks page).
type HookCall struct {
	Guest string `json:"guest"`
	Op    string `json:"op"`
	SubOp string `json:"sub_op"`
	Extra string `json:"extra"`
	// guest UUID; spooled events store it instead of the XML, which can contain secrets
	UUID string `json:"uuid,omitempty"`
	// XML is the domain XML as it came on stdin; empty in spooled events.
	XML []byte `json:"xml,omitempty"`
	// Stamp is taken when the hook process starts.
	Stamp Stamp `json:"stamp"`
	// Bypassed is set when break-glass is on: the verdict is ignored by the hook.
	Bypassed bool `json:"bypassed,omitempty"`
	// Spooled is set on events read back from the spool.
	Spooled bool `json:"spooled,omitempty"`
}

// The operations for which libvirt calls the hook, in the order of a guest's life.
const (
	OpMigrate = "migrate" // on the destination, before OpPrepare
	OpRestore = "restore" // of a saved image, before OpPrepare
	OpPrepare = "prepare"
	OpStart   = "start"
	OpStarted = "started"
	OpAttach  = "attach" // instead of a start, for a QEMU that runs already
	OpStopped = "stopped"
	OpRelease = "release"
)

// The operations that the gate sends as a HookCall, with a UUID and without XML.
const (
	// OpImage asks whether a running guest may write the image whose path is in Extra.
	OpImage = "image"
	// SubOpShared accompanies OpImage for a shareable disk.
	SubOpShared = "shared"
	// SubOpBitmap accompanies OpImage if libvirt only removes a dirty bitmap from the image.
	SubOpBitmap = "bitmap"
	// SubOpCommit accompanies OpImage if the image is known to be for a block commit.
	SubOpCommit = "commit"
	// OpArrive asks the daemon to tell the source of a migration that the guest is about to run here.
	OpArrive = "arrive"
)

// Verdicting reports whether op may be refused. Other operations (reconnect, stopped, release, unknown ones) must
// never fail.
func Verdicting(op string) bool {
	switch op {
	case OpPrepare, OpStart, OpStarted, OpMigrate, OpRestore, OpAttach:
		return true
	}
	return false
}

// HookVerdict is the daemon's decision on a hook call.
type HookVerdict struct {
	Allow bool `json:"allow"`
	// Message is one line for the administrator, present when Allow is false.
	Message string `json:"message,omitempty"`
	XML     []byte `json:"xml,omitempty"` // replacement domain XML, for migrate and restore only
	// the source of the migration has recorded the takeover; only for the operation "arrive"
	Announced bool `json:"announced,omitempty"`
}

// VolumeRequest activates or deactivates a volume on this host.
type VolumeRequest struct {
	Volume string `json:"volume"`         // "vg/lv"
	Mode   string `json:"mode,omitempty"` // lock mode for activation, one of "ex", "sh"; exclusive by default
}
