package backups

import (
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/config/parse"
)

// resemblesID is also true for a mistyped ID, which must not select another backup by its time.
func resemblesID(backup string) bool { return strings.Contains(backup, "Z-") }

// period returns the time by which a request selects its backup, in the zone of this host. It is nil for an ID, and for the latest.
func (a Request) period(now time.Time) (*parse.Period, error) {
	if a.Backup == "" || resemblesID(a.Backup) {
		return nil, nil //nolint:nilnil // see above
	}
	period, err := parse.Time(a.Backup, now.Local())
	if err != nil {
		return nil, api.Errorf(api.KindNotFound, "cannot select the backup: %v, or an ID from %s", err, api.Advise("virtlvm backup list"))
	}
	return &period, nil
}

// atDate returns the last backup of a day, or the last one up to a time.
func atDate(all backupdir.Catalog, a Request, period parse.Period, now time.Time) (backupdir.Entry, error) {
	entry, found := all.Until(period.End, now).Find("")
	if !found {
		return entry, api.Errorf(api.KindNotFound, "guest %s has no backup from %s or earlier; see %s",
			a.Guest, a.Backup, api.Advise("virtlvm backup list"))
	}
	if period.IsDay && entry.Time().Before(period.Start) {
		return entry, api.Errorf(api.KindNotFound, "guest %s has no backup from %s; the last one before that day is %s",
			a.Guest, a.Backup, entry.ID)
	}
	return entry, nil
}
