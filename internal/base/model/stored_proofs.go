package model

// SectionBackupOffsite has what commands have found out about the off-site copies.
var SectionBackupOffsite = declare(Document{
	Name: "backup-offsite", In: OnClusterRecord, Since: release0_7, Version: 1,
	Meaning: "For each of the `guests` and each remote, the last uploaded `backup` with its `encryption`, and the results of the last " +
		"verification and test, whether by a policy or by hand.",
})
