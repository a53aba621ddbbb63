package alarm

// Alarms about guests that run while they are imported.
var (
	ImportFailed = declare(Type{
		Key: "import/{guest}", Cause: "import-failed", Severity: critical, Shared: true,
		Title: "the import of guest {guest} to {volume} is incomplete, and will be retried",
	})
	ImportIdle = declare(Type{
		Key: "import/{guest}", Cause: "import-idle", Severity: warning, Shared: true,
		Title:  "{volume} of the stopped guest {guest} still depends on the source of its import",
		Remedy: "start the guest, or run 'virtlvm volume flatten {volume}'",
	})
	SourceChanged = declare(Type{
		Key: "import/{guest}", Cause: "source-changed", Severity: critical, Unsafe: true,
		Title: "guest {guest} cannot continue, because the source of {volume} has changed during its import",
	})
)
