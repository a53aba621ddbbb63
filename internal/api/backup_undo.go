package api

// The command type behind 'backup restore --undo'.
const (
	KindBackupUndo = "backup.undo" // BackupUndoArgs -> BackupUndoResult
)

// BackupUndoArgs gives a guest the volumes, definition and state that it had before its last restore. It copies and deletes nothing.
type BackupUndoArgs struct {
	Guest string `json:"guest"`
}

// BackupUndoResult is the result of backup.undo.
type BackupUndoResult struct {
	Guest  string `json:"guest"`
	UUID   string `json:"uuid"`
	Host   string `json:"host"`   // host on which the guest is defined
	Backup string `json:"backup"` // ID of the backup that had been restored
	// Volumes lists those that the guest has again.
	Volumes []string `json:"volumes,omitempty"`
	// Replaced lists the restored volumes, which are kept.
	Replaced []string `json:"replaced,omitempty"`
}
