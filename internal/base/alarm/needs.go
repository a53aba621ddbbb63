package alarm

// The alarms about the secrets and network filters of registered guests.
var (
	CopiesDiffer = declare(Type{
		Key: "copies/{name}", Cause: "copies-differ", Severity: warning, Kind: "guest",
		Title:  "the hosts have different copies of {objects}",
		Remedy: "see 'Secrets and network filters' in /usr/share/doc/virtlvm/how-to/manage-guests.md",
	})
	NeedRemoved = declare(Type{
		Key: "needs/{host}", Cause: "need-removed", Severity: warning, Kind: "guest",
		Title:  "a guest needs {objects}, which was removed from {host}",
		Remedy: "to get it back, run 'virtlvm host sync {host}'",
	})
	NeedNotCopied = declare(Type{
		Key: "needs/{host}", Cause: "need-not-copied", Severity: warning, Kind: "guest",
		Title:  "a guest needs {objects}, which cannot be copied to {host}",
		Remedy: "correct the cause, and run 'virtlvm host sync {host}'",
	})
)
