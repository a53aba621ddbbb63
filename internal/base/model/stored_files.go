package model

// Files and directories that outlive a boot.
var (
	FileJournal = declare(Document{
		Name: "virtlvm.db", In: InStateDir, Since: dev595, Format: "SQLite, with migrations",
		Meaning: "The journal: holds, hook calls, commands and their plans. The [list of releases](#journal-schemas) has its schemas.",
		AtStart: "A guest with managed volumes is refused while it cannot be written",
	})
	DirSpool = declare(Document{
		Name: "spool/", In: InStateDir, Since: dev595, Format: "JSON of a hook call",
		Meaning: "The events that the hook could not deliver, one in each file.",
	})
	DirJobs = declare(Document{
		Name: "jobs/", In: InStateDir, Since: dev595, Format: "A directory for each job",
		Meaning: "The steps, progress, output and result of jobs.",
	})
	FileConvergence = declare(Document{
		Name: "jobs/KEY/convergence.json", In: InStateDir, Since: release0_2, Version: 1,
		Meaning: "How far the migration of that command has converged.",
	})
	DirRegistry = declare(Document{
		Name: "registry/", In: InStateDir, Since: dev921, Version: 1,
		Meaning: "`UUID.json` notes which [stored version](records.md#registration) this host's copy of a guest is based on. It moves to " +
			"`former/` when the registration ends. `kept/` has the definitions that were set aside.",
		AtStart: "Tells an edit from an outdated definition",
	})
	DirRenames = declare(Document{
		Name: "registry/renames/", In: InStateDir, Since: release0_4, Version: 1,
		Meaning: "The former paths of the NVRAM of each unregistered guest that is being renamed.",
	})
	DirStateNotes = declare(Document{
		Name: "registry/states/", In: InStateDir, Since: release0_6, Version: 1,
		Meaning: "For each unregistered guest with NVRAM or TPM state: its paths on this host, and the hosts that may have " +
			"[newer state](current-guest.md#nvram-and-tpm-state).",
		AtStart: "Refused while such a host does not answer",
	})
	DirKeptState = declare(Document{
		Name: "kept-state/", In: InStateDir, Since: release0_6, Format: "Those of swtpm and QEMU",
		Meaning: "`NAME-UUID/` has the TPM state and NVRAM of a deleted guest whose disks were kept. virtlvm never removes it.",
	})
	DirRuns = declare(Document{
		Name: "runs/", In: InStateDir, Since: dev1070, Version: 1,
		Meaning: "When each guest last ran on this host, and how that run has ended.",
		AtStart: "Commands use the definition of the host with the latest run",
	})
	DirStateReceipts = declare(Document{
		Name: "receipts/", In: InStateDir, Since: dev921, Format: "JSON",
		Meaning: "The NVRAM and TPM state that a migration has delivered for each guest.",
	})
	DirFileReceipts = declare(Document{
		Name: "files/", In: InStateDir, Since: dev921, Format: "Symbolic links",
		Meaning: "The inodes of the files that commands have committed, for 60 days; in `written/`, of the last 10,000.",
	})
	DirBitmaps = declare(Document{
		Name: "bitmaps/", In: InStateDir, Since: dev921, Format: "A file for each bitmap",
		Meaning: "The dirty bitmaps that this host has added to the disks of each guest.",
	})
	FileDrained = declare(Document{
		Name: "drained.json", In: InStateDir, Since: dev921, Version: 1,
		Meaning: "That the host is drained, and which guests the drain has sent away.",
		AtStart: "Placement avoids the host",
	})
	FileWatchdogRequired = declare(Document{
		Name: "watchdog-required", In: InStateDir, Since: release0_4, Format: "Empty",
		Meaning: "The host was first installed with release 0.4.0 or later.",
		AtStart: "Refused without a watchdog, unless `sanlock.conf` disables it",
	})
	FileWatchdogTimeouts = declare(Document{
		Name: "watchdog-timeouts.json", In: InStateDir, Since: release0_6, Version: 1,
		Meaning: "sanlock's watchdog timeout on each host, as that host has last reported it.",
		AtStart: "Refused until the watchdog of a failed holder has fired",
	})
	FileAlarms = declare(Document{
		Name: "alarms.json", In: InStateDir, Since: release0_2, Version: 1,
		Meaning: "Alarms, silences, notification targets, undelivered messages and secrets.",
	})
	DirAudit = declare(Document{
		Name: "audit/", In: InStateDir, Since: release0_3, Version: 1,
		Meaning: "The audit log until 0.6.0: a file for each day, with a document on each line. It is copied into `log.db`, and each file " +
			"remains until its retention ends.",
	})
	FileBackupDirs = declare(Document{
		Name: "backup-dirs.json", In: InStateDir, Since: dev1070, Version: 1,
		Meaning: "The directories of the latest manual backups.",
	})
	FilePolicyDirs = declare(Document{
		Name: "policy-dirs.json", In: InStateDir, Since: release0_5, Version: 1,
		Meaning: "The directories and VG of the last known backup policies, for an alarm and a restore after the record of the cluster is lost.",
	})
	FileRclone = declare(Document{
		Name: "rclone.conf", In: InStateDir, Since: release0_3, Format: "That of rclone",
		Meaning: "The remotes for off-site copies.",
	})
	DirOutlines = declare(Document{
		Name: "outlines/", In: InStateDir, Since: release0_3, Format: "That of backup directories",
		Meaning: "The metadata of an off-site copy, while it is being restored.",
	})
	FileBackupTestLock = declare(Document{
		Name: "backup-test.lock", In: InStateDir, Since: release0_3, Format: "Empty",
		Meaning: "Lets the backup tests of a host take turns.",
	})
	FileSelftest = declare(Document{
		Name: "selftest.json", In: InStateDir, Since: release0_3, Version: 1,
		Meaning: "The result of the last self-test.",
	})
	DirSelftest = declare(Document{
		Name: "selftest/", In: InStateDir, Since: release0_3, Format: "Images and backups",
		Meaning: "The files of a running self-test.",
	})
	DirScreenshots = declare(Document{
		Name: "screenshots/", In: InStateDir, Since: release0_3, Format: "Pictures",
		Meaning: "The screens of hung guests, and of the tests of off-site copies.",
	})
	DirReserve = declare(Document{
		Name: "reserve/", In: InStateDir, Since: release0_4, Format: "Allocated empty files",
		Meaning: "Space with which guests can still stop or leave when the disk is full.",
	})
	DirMetadata = declare(Document{
		Name: "metadata/", In: InStateDir, Since: release0_5, Format: "That of LVM's backups",
		Meaning: "The copy of the metadata that `vg recover` has chosen.",
	})
)

// Files and directories that end with the boot.
var (
	DirGate = declare(Document{
		Name: "gate/", In: InRunDir, Since: release0_4, Version: 1,
		Meaning: "The [state of the gate](gate.md#state).",
		AtStart: "Decides resumes. A start clears it for its guest",
	})
	DirStamps = declare(Document{
		Name: "stamps/", In: InRunDir, Since: release0_4, Version: 1,
		Meaning: "What this host knows of the latest QEMU of each guest, for [saved memory](images.md#stamps-and-marks).",
	})
	DirLockspaces = declare(Document{
		Name: "lockspaces/", In: InRunDir, Since: dev1070, Format: "Empty files",
		Meaning: "The VGs whose lockspaces have been started since the boot, by UUID.",
	})
	DirProgramOutput = declare(Document{
		Name: "cmd/", In: InRunDir, Since: dev595, Format: "Text",
		Meaning: "The output of running programs, which outlive the daemon.",
	})
	FileHookSettings = declare(Document{
		Name: "hook.json", In: InRunDir, Since: dev595, Format: "JSON",
		Meaning: "The deadlines of the hook.",
		AtStart: "Limits the wait for a verdict",
	})
)
