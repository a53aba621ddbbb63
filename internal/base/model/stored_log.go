package model

// FileLog is this host's copy of the log of the cluster.
var FileLog = declare(Document{
	Name: "log.db", In: InStateDir, Since: release0_7, Version: 1,
	Meaning: "This host's copy of the [log](log.md) of the cluster, in SQLite.",
})
