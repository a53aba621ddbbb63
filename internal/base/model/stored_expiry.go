package model

// What decides when snapshots and backups expire.
var (
	SectionSnapshotExpiry = declare(Document{
		Name: "snapshot-expiry", In: OnRecord, Since: release0_7, Version: 1,
		Meaning: "For the `snapshots` that expire, by the key of the command that created each, its `name` and the time (`at`).",
	})
	SectionDeletedGuests = declare(Document{
		Name: "backup-deleted", In: OnClusterRecord, Since: release0_7, Version: 1,
		Meaning: "For the deleted `guests` that have backups, by UUID: the `name`, the time (`at`), and the `places` with the backups, " +
			"each with the policies whose backups have expired there.",
	})
	FileClock = declare(Document{
		Name: "clock.json", In: InStateDir, Since: release0_7, Version: 1,
		Meaning: "A reading of the clock (`at`) with its `boot` and `uptime`, and the `gaps` that the clock has skipped since another " +
			"host last agreed with it.",
	})
)
