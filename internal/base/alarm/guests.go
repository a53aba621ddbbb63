package alarm

// Alarms about guests.
var (
	Paused = declare(Type{
		Key: "guest/{guest}", Cause: "paused", Severity: critical, Kind: "guest",
		Title: "guest {guest} is paused by an error", Remedy: "correct the cause, then run 'virtlvm guest resume {guest}'",
	})
	Panicked = declare(Type{
		Key: "guest/{guest}", Cause: "panicked", Severity: critical, Kind: "guest",
		Title: "the operating system of guest {guest} has crashed", Remedy: "read its console or its crash dump",
	})
	Watchdog = declare(Type{
		Key: "guest/{guest}", Cause: "watchdog", Severity: critical, Kind: "guest",
		Title: "the watchdog of guest {guest} has fired", Remedy: "check the guest's log for the cause of the hang",
	})
	Hung = declare(Type{
		Key: "guest/{guest}", Cause: "qemu-hung", Severity: critical, Kind: "guest",
		Title:  "the QEMU process of guest {guest} does not answer",
		Remedy: "check the storage of {host}; if that works, stop the guest with --force and start it again",
	})
	SilentAgent = declare(Type{
		Key: "agent/{guest}", Cause: "silent-agent", Severity: warning, Kind: "guest",
		Title: "the agent of guest {guest} has stopped answering", Remedy: "check whether the guest hangs; it is not restarted for this",
	})
	Down = declare(Type{
		Key: "guest/{guest}", Cause: "down", Severity: critical, Kind: "guest", Shared: true,
		Title:  "guest {guest} is down, and has no automatic restart",
		Remedy: "start it with 'virtlvm guest start {guest}', or confirm the stop with 'virtlvm guest stop {guest}'",
	})
	NoSpace = declare(Type{
		Key: "problem/{host}/extension-{uuid}-{name}", Cause: "out-of-space", Severity: critical, Unsafe: true,
		Title: "guest {guest} is paused until there is space",
	})
	LowSpace = declare(Type{
		Key: "problem/{host}/extension-{uuid}-{name}", Cause: "running-out-of-space", Severity: critical, Unsafe: true,
		Title: "guest {guest} is running out of space",
	})
	CannotStart = declare(Type{
		Key: "definition/{guest}", Cause: "cannot-start", Severity: warning, Kind: "guest", Shared: true,
		Title: "the next start of guest {guest} would fail",
	})
	Conflict = declare(Type{
		Key: "definition/{guest}", Cause: "conflicting-edits", Severity: warning,
		Former: "problem/{host}/registered-guest-{uuid}", Shared: true,
		Title: "guest {guest} cannot start",
	})
	Differing = declare(Type{
		Key: "problem/{host}", Cause: "definitions-differ", Severity: warning,
		Title: "the disks in the definitions of guest {guest} differ",
	})
	DisksChange = declare(Type{
		Key: "problem/{host}", Cause: "disks-change", Severity: warning,
		Title:  "the disks of guest {guest} change at its next start",
		Remedy: "align them with 'virtlvm guest attach {guest} VOLUME' or 'virtlvm guest detach {guest} DISK'",
	})
	OldSnapshot = declare(Type{
		Key: "snapshot/{guest}", Cause: "old-snapshot", Severity: warning, Kind: "guest", Shared: true,
		Title: "guest {guest} has snapshots that are older than {name}: {objects}",
		Remedy: "delete them with 'virtlvm snapshot delete {guest} --older-than {name}', " +
			"or raise the limit with 'virtlvm cluster set --snapshot-age PERIOD'",
	})
	ExpiredSnapshot = declare(Type{
		Key: "snapshot-expiry/{guest}", Cause: "expired-snapshot", Severity: warning, Kind: "guest", Shared: true,
		Title: "the expired snapshots of guest {guest} cannot be deleted, which will be retried: {objects}",
	})
	DeepChain = declare(Type{
		Key: "chain/{guest}", Cause: "deep-chain", Severity: warning, Kind: "guest", Shared: true,
		Title: "guest {guest} may be unable to start or migrate, because the backing chains of these disks are too long: {objects}",
	})
	RestartGivenUp = declare(Type{
		Key: "restart/{guest}", Cause: "restart-given-up", Severity: critical, Shared: true,
		Title: "guest {guest} is not restarted",
	})
	RestartUnsafe = declare(Type{
		Key: "restart/{guest}", Cause: "restart-unsafe", Severity: critical, Shared: true,
		Title: "guest {guest} is not restarted",
	})
	RestartNoHost = declare(Type{
		Key: "restart/{guest}", Cause: "restart-without-host", Severity: critical, Shared: true,
		Title: "guest {guest} is not restarted",
	})
	RestartFailed = declare(Type{
		Key: "restart/{guest}", Cause: "restart-failed", Severity: critical, Shared: true,
		Title: "cannot restart guest {guest} on {host}",
	})
	RestartOverdue = declare(Type{
		Key: "restart/{guest}", Cause: "restart-overdue", Severity: critical, Shared: true,
		Title: "guest {guest} should be running, and is not", Remedy: "see 'virtlvm ha status', and 'virtlvm status' on each host",
	})
	NoTakeover = declare(Type{
		Key: "takeover/{host}", Cause: "no-takeover", Severity: warning, Kind: "guest", Shared: true, Reboot: true,
		Title: "if {host} fails, no host can restart {objects}", Remedy: "see 'virtlvm check --cluster' and 'virtlvm ha status'",
	})
	Apart = declare(Type{
		Key: "apart/{name}", Cause: "apart-violated", Severity: warning, Shared: true,
		Title: "keep-apart group {name} is violated", Remedy: "separate them with 'virtlvm cluster balance'",
	})
	Together = declare(Type{
		Key: "together/{name}", Cause: "together-violated", Severity: warning, Shared: true,
		Title: "keep-together group {name} is violated", Remedy: "unite them with 'virtlvm cluster balance'",
	})
	HostNotAllowed = declare(Type{
		Key: "allowed-hosts/{guest}", Cause: "host-not-allowed", Severity: warning, Shared: true,
		Title: "guest {guest} is not on one of its allowed hosts", Remedy: "move it with 'virtlvm cluster balance'",
	})
	Unreconciled = declare(Type{
		Key: "problem/{host}/registered-guest-{uuid}", Cause: "record-not-applied", Severity: warning, Follows: true, Reboot: true,
		Title: "the record of guest {guest} cannot be applied",
	})
	RecordLost = declare(Type{
		Key: "problem/{host}/registered-guest-{uuid}", Cause: "record-lost", Severity: critical, Follows: true, Reboot: true,
		Title: "the record of guest {guest} cannot be read",
	})
	StaleCopy = declare(Type{
		Key: "problem/{host}/unregistered-guest-{uuid}", Cause: "copy-not-removed", Severity: warning, Reboot: true,
		Title: "cannot remove this host's copy of the unregistered guest {guest}",
	})
	MissedNotice = declare(Type{
		Key: "problem/{host}/notice-for-guest-{uuid}", Cause: "copy-not-updated", Severity: warning, Reboot: true,
		Title: "guest {guest} was deleted or renamed while this host was unavailable, and its copy here cannot be updated",
	})
	Unobserved = declare(Type{
		Key: "problem/{host}/guests", Cause: "guests-unknown", Severity: critical,
		Title: "the running guests of {host} cannot be determined",
	})
	StatusFile = declare(Type{
		Key: "problem/{host}/status-files", Cause: "status-file", Severity: critical,
		Title: "status file {name} cannot be parsed, so its guest is assumed to be running",
	})
	Unadopted = declare(Type{
		Key: "problem/{host}/guest-{guest}", Cause: "not-adopted", Severity: critical,
		Title: "the volumes of running guest {guest} cannot be determined",
	})
	Unprotected = declare(Type{
		Key: "problem/{host}/guest-{guest}", Cause: "unprotected", Severity: critical, Unsafe: true,
		Title: "running guest {guest} is not fully protected",
	})
	Layers = declare(Type{
		Key: "problem/{host}/layers-of-{uuid}", Cause: "layers-untagged", Severity: critical,
		Title: "cannot tag the changed layers of guest {uuid}",
	})
	UnrecordedImage = declare(Type{
		Key: "problem/{host}/images-of-{uuid}", Cause: "image-unrecorded", Severity: critical,
		Title: "guest {guest} writes {name}, which libvirt has not recorded, as after a crash of libvirt during a pivot or snapshot",
		Remedy: "find its current images with 'ssh {host} virsh qemu-monitor-command {uuid} --hmp info block', shut it down, " +
			"enter them with 'ssh {host} virsh edit {uuid}', and run 'virtlvm guest resolve {guest} --keep {host}'",
	})
	UnsafeJob = declare(Type{
		Key: "problem/{host}/job-{uuid}-{volume}", Cause: "unsafe-job", Severity: critical, Unsafe: true,
		Title:  "the {name} of guest {guest} wrote to {volume} without exclusive access",
		Remedy: "verify {volume} and every image that depends on it",
	})
)
