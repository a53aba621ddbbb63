package alarm

// Alarms about backups and restores.
var (
	BackupDirectory = declare(Type{
		Key: "backup/{name}", Cause: "backup-directory", Severity: critical, Shared: true,
		Title: "backup policy {name} cannot use its directory for {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupUnshared = declare(Type{
		Key: "backup/{name}", Cause: "backup-unshared", Severity: critical, Shared: true,
		Title: "the hosts do not share the directory of backup policy {name}", Remedy: "mount the same share there on all hosts",
	})
	BackupFailed = declare(Type{
		Key: "backup/{name}", Cause: "backup-failed", Severity: critical, Shared: true,
		Title: "backup policy {name} has failed for {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupDamaged = declare(Type{
		Key: "backup/{name}", Cause: "backup-damaged", Severity: critical, Shared: true,
		Title: "backup policy {name} cannot verify the backups of {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupVanished = declare(Type{
		Key: "backup/{name}", Cause: "backup-vanished", Severity: critical, Shared: true,
		Title:  "backups of {objects} have vanished from the directory of policy {name}",
		Remedy: "find out what has removed them, and run 'virtlvm backup policy run {name}'; the second new backup ends this alarm",
	})
	BackupTestFailed = declare(Type{
		Key: "backup/{name}", Cause: "backup-test-failed", Severity: critical, Shared: true,
		Title: "backup policy {name} has failed to test the backups of {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupFlawed = declare(Type{
		Key: "backup/{name}", Cause: "backup-flawed", Severity: critical, Shared: true,
		Title: "backup policy {name} has left unusable or unpruned backups of {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupMissed = declare(Type{
		Key: "increments/{guest}", Cause: "backup-missed-changes", Severity: critical, Shared: true,
		Title:  "the incremental backups of guest {guest} have missed changes",
		Remedy: "find out what has changed the disk, then run 'virtlvm backup create {guest} --to-dir DIR --compare'",
	})
	BackupOverdue = declare(Type{
		Key: "backup/{name}", Cause: "backup-overdue", Severity: critical, Shared: true,
		Title: "backup policy {name} is overdue for {objects}", Remedy: "see 'virtlvm backup status'",
	})
	BackupSlow = declare(Type{
		Key: "backup/{name}", Cause: "backup-slow", Severity: warning, Shared: true,
		Title:  "backup policy {name} makes progress, but is overdue for {objects}",
		Remedy: "raise its --parallel or --bandwidth, or run it less often",
	})
	BackupSpace = declare(Type{
		Key: "backup-space/{name}", Cause: "backup-space", Severity: warning, Shared: true,
		Title:  "the backup directory {name} has room for fewer than three runs",
		Remedy: "enlarge its share, or see what takes the space with 'virtlvm backup list --space --dir {name}'",
	})
	ExpiredBackups = declare(Type{
		Key: "backup-expiry/{guest}", Cause: "expired-backups", Severity: warning, Shared: true,
		Title: "the expired backups of the deleted guest {guest} cannot be removed from {objects}, which will be retried",
	})
	CopyBehind = declare(Type{
		Key: "backup-copy/{name}", Cause: "copy-behind", Severity: critical, Shared: true,
		Title: "the off-site copy of backup policy {name} is behind for {objects}", Remedy: "see 'virtlvm backup status'",
	})
	CopyDamaged = declare(Type{
		Key: "backup-copy/{name}", Cause: "copy-damaged", Severity: critical, Shared: true,
		Title: "backup policy {name} cannot verify the off-site copy of {objects}", Remedy: "see 'virtlvm backup status'",
	})
	CopyReplaced = declare(Type{
		Key: "backup-copy/{name}", Cause: "copy-replaced", Severity: warning, Shared: true,
		Title:  "the remote of backup policy {name} has damaged or lost backups of {objects}, but has the latest one",
		Remedy: "check the remote; 'virtlvm backup list --remote' shows which backups are affected",
	})
	CopyUnshared = declare(Type{
		Key: "backup-copy/{name}", Cause: "copy-unshared", Severity: warning, Shared: true,
		Title: "the hosts do not share the remote of backup policy {name}", Remedy: "mount the same share there on all hosts",
	})
	CopyFailed = declare(Type{
		Key: "backup-copy/{name}", Cause: "copy-failed", Severity: warning, Shared: true,
		Title: "backup policy {name} has failed to upload the backups of {objects}", Remedy: "see 'virtlvm backup status'",
	})
	Policies = declare(Type{
		Key: "cluster/backup-policies", Cause: "policies-unreadable", Severity: critical, Follows: true,
		Former: "problem/{host}/backup-policies", Shared: true, Reboot: true,
		Title: "the backup policies cannot be run",
	})
	RestoreFailed = declare(Type{
		Key: "restore/{guest}", Cause: "restore-failed", Severity: critical, Former: "problem/{host}/restore-{volume}", Shared: true,
		Title: "the restore of guest {guest} to {volume} is incomplete, and will be retried",
	})
	RestoreIdle = declare(Type{
		Key: "restore/{guest}", Cause: "restore-idle", Severity: warning, Former: "problem/{host}/restore-{volume}", Shared: true,
		Title:  "{volume} of the stopped guest {guest} still depends on the backup from which it was started",
		Remedy: "start the guest, or run 'virtlvm volume flatten {volume}'",
	})
)
