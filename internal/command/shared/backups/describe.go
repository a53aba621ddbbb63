package backups

import (
	"time"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
)

// Object returns a backup of the guest with a UUID as the object of a plan.
func Object(id, uuid string) command.Object { return command.Object{Name: "backup " + id, ID: uuid} }

// TimeOf says when the backup with an ID was made.
func TimeOf(id string) string {
	at := backupdir.TimeOf(id)
	if at.IsZero() {
		return "an unknown time"
	}
	return at.Format(time.DateTime) + " UTC"
}
