package backupdir

// IsBackupFile reports whether a file name is that of a part of a backup.
func IsBackupFile(name string) bool { return idOf(name) != "" }
