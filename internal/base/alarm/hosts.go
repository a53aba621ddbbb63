package alarm

import "virtlvm/internal/api"

const (
	critical = api.SeverityCritical
	warning  = api.SeverityWarning
)

// Alarms about a host, its daemon and its locks.
var (
	HostDown = declare(Type{
		Key: "host/{host}", Cause: "host-down", Severity: critical, Kind: "host", Shared: true, Reboot: true,
		Title:  "{host} is down",
		Remedy: "restart it or run 'virtlvm host remove {host}'; 'virtlvm list' shows whether any guest needs a start",
	})
	HostFailing = declare(Type{
		Key: "host/{host}", Cause: "host-down", Severity: critical, Kind: "host", Shared: true, Reboot: true,
		Title: "{host} has stopped renewing its leases", Remedy: "check its power and SAN paths",
	})
	HostWithoutLease = declare(Type{
		Key: "host/{host}", Cause: "host-without-lease", Severity: critical, Kind: "host", Shared: true, Reboot: true,
		Title:  "{host} is running, but holds no valid lease in volume group {vg}",
		Remedy: "check its SAN paths, and run 'virtlvm check' there",
	})
	HostUnreachable = declare(Type{
		Key: "host/{host}", Cause: "host-unreachable", Severity: warning, Kind: "host", Shared: true, Reboot: true,
		Title: "{host} is unreachable", Remedy: "run 'virtlvm peer test {host}'",
	})
	HostRefused = declare(Type{
		Key: "host/{host}", Cause: "release-unsupported", Severity: critical, Kind: "host", Shared: true,
		Title:  "{host} is refused, because its release is earlier than " + api.OldestPeer,
		Remedy: "upgrade virtlvm on {host}",
	})
	Unwatched = declare(Type{
		Key: "host/{host}", Cause: "guests-unwatched", Severity: critical, Kind: "host", Shared: true,
		Title:  "{host} holds its leases but does not answer, so the state of its guests is unknown",
		Remedy: "check its network and virtlvmd, or run 'virtlvm host drain {host} --restart'",
	})
	Undetermined = declare(Type{
		Key: "status/{host}", Cause: "status-unknown", Severity: warning, Kind: "unknown", Reboot: true,
		Title: "the status of {host} cannot be determined", Remedy: "run 'virtlvm check'",
	})
	Starting = declare(Type{
		Key: "starting/{host}", Cause: "starting", Severity: warning, Reboot: true,
		Title: "daemon: the initial scan of guests and volumes has not finished",
	})
	BreakGlass = declare(Type{
		Key: "break-glass/{host}", Cause: "break-glass", Severity: critical, Kind: "break-glass",
		Title: "guests start without lock checks", Remedy: "remove the break-glass file when the emergency is over",
	})
	Database = declare(Type{Key: "database/{host}", Cause: "database", Severity: critical, Title: "the journal cannot be used"})
	Locks    = declare(Type{
		Key: "locks/{host}", Cause: "locks", Severity: critical, Reboot: true,
		Title: "the lock manager cannot be queried", Remedy: "run 'virtlvm check'",
	})
	LibvirtSilent = declare(Type{
		Key: "libvirt/{host}", Cause: "libvirt-silent", Severity: critical, Kind: "host",
		Title:  "libvirt does not answer on {host}, so its guests are not watched",
		Remedy: "restart libvirtd or virtqemud there, which stops no guest",
	})
	TaskOverdue = declare(Type{
		Key: "task/{host}/{name}", Cause: "task-overdue", Severity: warning, Kind: "host", Follows: true,
		Title:  "the background task {name} is overdue on {host}",
		Remedy: "check libvirt and the storage there; if both answer, run 'virtlvm report' and restart virtlvmd",
	})
	Spool = declare(Type{
		Key: "spool/{host}", Cause: "spool", Severity: warning,
		Title: "spool: unreadable hook events ({name})", Remedy: "run 'virtlvm check'",
	})
	Pending = declare(Type{
		Key: "pending/{host}/{vg}/{lv}", Cause: "lock-pending", Severity: warning, Kind: "pending",
		Title:  "{volume} is not in its required lock mode",
		Remedy: "virtlvmd retries; if this lasts, run 'virtlvm lock show {volume}'",
	})
	CommandStalled = declare(Type{
		Key: "command/{host}/{name}", Cause: "command-stalled", Severity: critical,
		Title: "command {name} is stalled", Remedy: "check its mount and server",
	})
	CommandUnresolved = declare(Type{
		Key: "command/{host}/{name}", Cause: "command-unresolved", Severity: critical,
		Title:  "the outcome of command {name} could not be determined",
		Remedy: "inspect its targets, then run 'virtlvm command resolve {name} --host {host} --as RESULT --reason TEXT'",
	})
	MoreUnresolved = declare(Type{
		Key: "problem/{host}", Cause: "commands-unresolved", Severity: critical,
		Title:  "the outcome of {name} more commands could not be determined",
		Remedy: "see 'virtlvm command list --state RECONCILE_SKIPPED'",
	})
	Removed = declare(Type{
		Key: "problem/{host}/membership", Cause: "host-removed", Severity: critical,
		Title: "{host} is not a member of the cluster",
	})
	HostNames = declare(Type{
		Key: "cluster/host-names", Cause: "host-names", Severity: critical, Former: "problem/{host}/host-names", Shared: true,
		Title: "host names or host IDs conflict",
	})
	Clocks = declare(Type{
		Key: "cluster/clocks", Cause: "clocks-differ", Severity: warning, Kind: "host",
		Title: "the clocks of {objects} differ", Remedy: "enable time synchronization on all hosts; 'virtlvm host list' shows the offsets",
	})
	CheckFailed = declare(Type{
		Key: "check/{host}/{name}", Cause: "check-failed", Severity: critical, Kind: "check", Reboot: true,
		Title: "the check {name} fails on {host}",
	})
	SharedCheckFailed = declare(Type{
		Key: "cluster/{name}", Cause: "shared-check-failed", Severity: critical, Kind: "check", Shared: true,
		Title: "the check {name} fails",
	})
	CheckWarns = declare(Type{
		Key: "check/{host}/{name}", Cause: "check-warns", Severity: warning, Kind: "check", Reboot: true,
		Title: "the check {name} warns on {host}",
	})
	UplinkDown = declare(Type{
		Key: "uplink/{host}", Cause: "uplink-down", Severity: critical, Kind: "network", Reboot: true,
		Title: "{name} on {host} has no working uplink", Remedy: "check the cables, the switch and the interfaces, or drain the host",
	})
	UnusedUplinkDown = declare(Type{
		Key: "uplink/{host}", Cause: "unused-uplink-down", Severity: warning, Kind: "network", Reboot: true,
		Title:  "{name} on {host} has no working uplink, but no guest runs on it",
		Remedy: "check the cables, the switch and the interfaces",
	})
	UplinkDegraded = declare(Type{
		Key: "uplink/{host}", Cause: "uplink-degraded", Severity: warning, Kind: "network", Reboot: true,
		Title: "a redundant link of {name} on {host} is down: {objects}", Remedy: "check its cable and its switch port",
	})
	Settings = declare(Type{
		Key: "settings/{host}", Cause: "settings", Severity: warning, Kind: "notify",
		Title: "{host} cannot store silences and notification targets",
	})
	Undelivered = declare(Type{
		Key: "notify/{name}", Cause: "undelivered", Severity: warning, Kind: "notify",
		Title: "notifications to {name} are not delivered", Remedy: "run 'virtlvm notify test {name}'",
	})
	RecipientRefused = declare(Type{
		Key: "notify/{name}", Cause: "recipient-refused", Severity: warning, Kind: "notify",
		Title: "the mail server of {name} refuses a recipient", Remedy: "see 'virtlvm notify list'",
	})
)
