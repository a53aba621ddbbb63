package alarm

// The alarms about the memory that is assigned to guests.
var (
	Overcommitted = declare(Type{
		Key: "memory/{host}", Cause: "memory-overcommitted", Severity: warning,
		Title:  "the guests of {host} have more memory than it can provide",
		Remedy: "move guests with 'virtlvm cluster balance', or stop some",
	})
	TakeoverOvercommits = declare(Type{
		Key: "takeover/{host}", Cause: "takeover-overcommits", Severity: warning, Kind: "guest", Shared: true, Reboot: true,
		Title:  "if {host} fails, the other hosts lack the memory for {objects}",
		Remedy: "see 'virtlvm host show {host}'; stop or shrink guests, or add a host",
	})
)
