package alarm

// Alarms about migrations that have not ended cleanly.
var (
	SplitBrain = declare(Type{
		Key: "split-brain/{guest}", Cause: "split-brain", Severity: critical,
		Former: "problem/{host}/split-brain-{uuid}-{peer}", Unsafe: true,
		Title:  "guest {guest} is running on both {host} and {peer}, and both write to its volumes",
		Remedy: "run 'virsh destroy {guest}' on one of the hosts immediately, then check its file systems",
	})
	ResumedSource = declare(Type{
		Key: "problem/{host}/split-brain-{uuid}-{peer}", Cause: "source-resumed", Severity: critical,
		Title:  "guest {guest} is running on {peer}, and its stale source domain on this host was resumed",
		Remedy: "run 'ssh {host} virsh destroy {guest}'",
	})
	MaybeTwice = declare(Type{
		Key: "problem/{host}/split-brain-{uuid}-{peer}", Cause: "second-instance-unknown", Severity: critical,
		Title: "cannot determine whether guest {guest} is also running on {peer}, which shares its volumes",
	})
	StaleSource = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "stale-source", Severity: critical,
		Title:  "guest {guest} has a stale source domain on {host}",
		Remedy: "run 'ssh {host} virsh destroy {guest}', never 'virsh resume'",
	})
	DestinationUnknown = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "destination-unknown", Severity: critical,
		Title: "guest {guest} is paused on this host after a migration to {peer}, which cannot be queried",
		Remedy: "restore the connection to {peer} or, if it has the gate, power that host off; " +
			"virtlvm resumes the guest once it has evidence that it never ran there",
	})
	PausedTwice = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "paused-twice", Severity: critical,
		Title:  "guest {guest} is paused on both this host and {peer}",
		Remedy: "run 'ssh {peer} virsh resume {guest}' and destroy this copy; if that resume fails, destroy the copy on {peer} instead",
	})
	MayHaveRun = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "may-have-run", Severity: critical,
		Title: "guest {guest} is paused on this host after a migration to {peer} and may have run there since",
		Remedy: "run 'ssh {host} virsh destroy {guest}' and start it again; only if it certainly has not, " +
			"run 'ssh {host} virsh resume {guest}' while /etc/virtlvm/break-glass exists there",
	})
	StaleDestination = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "stale-destination", Severity: critical,
		Title:  "guest {guest} has continued on {host} after its migration, and has a stale paused copy on {peer}",
		Remedy: "run 'ssh {peer} virsh destroy {guest}', never 'virsh resume'",
	})
	HandoffUnfinished = declare(Type{
		Key: "problem/{host}/handoff-{uuid}", Cause: "handoff-unfinished", Severity: critical,
		Title:  "cannot complete the lock handoff of guest {guest}",
		Remedy: "see 'virtlvm status' on both hosts; if the guest stays paused, destroy it and start it again",
	})
	PostCopyFailed = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "post-copy-failed", Severity: critical,
		Title: "the post-copy migration of guest {guest} to {peer} has failed",
		Remedy: "if the guest still exists there, repeat 'virsh migrate' with --postcopy-resume, otherwise " +
			"run 'ssh {host} virsh destroy {guest}' and start it again",
	})
	DestinationFailed = declare(Type{
		Key: "problem/{host}/stale-source-{uuid}", Cause: "destination-failed", Severity: critical,
		Title: "destination host {peer} failed during the migration of guest {guest}",
	})
)
