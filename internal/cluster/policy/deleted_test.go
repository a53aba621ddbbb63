package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

func TestWhichBackupsOfADeletedGuestExpire(t *testing.T) {
	created := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	before := created.Add(-time.Hour)
	after := created.Add(time.Hour)
	deleted := created.Add(api.Day)
	stored := Document{
		Policies: map[string]api.BackupPolicy{"nightly": {Name: "nightly", Dir: "/backup", Created: created, KeepDeleted: 24 * 3600}},
		Deleted:  map[string]Deletion{"1": {At: deleted, Places: map[string][]string{"/backup": {}}}},
	}
	for name, tc := range map[string]struct {
		backup  backupdir.Manifest
		expires bool
	}{
		"scheduled":                     {backupdir.Manifest{Policy: "nightly", Due: after, Created: after}, true},
		"an operator's":                 {backupdir.Manifest{OperatorPolicy: "nightly", Created: after}, true},
		"manual":                        {backupdir.Manifest{Created: after}, false},
		"of another policy":             {backupdir.Manifest{OperatorPolicy: "weekly", Created: after}, false},
		"of an earlier policy":          {backupdir.Manifest{Policy: "nightly", Due: before, Created: before}, false},
		"an operator's, of that policy": {backupdir.Manifest{OperatorPolicy: "nightly", Created: before}, false},
	} {
		tc.backup.UUID = "1"
		var want time.Time
		if tc.expires {
			want = deleted.Add(api.Day)
		}
		assert.Equal(t, want, stored.Expiry(tc.backup, "/backup"), name)
	}
}
