package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

func TestBackupOfAnOperatorEndsWithThoseOfItsPolicy(t *testing.T) {
	created := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	taken := created.Add(time.Hour)
	deleted := taken.Add(time.Hour)
	d := Document{
		Policies: map[string]api.BackupPolicy{"nightly": {Name: "nightly", Dir: "/share", Created: created, KeepDeleted: 24 * 3600}},
		Deleted:  map[string]Deletion{"1": {At: deleted, Places: map[string][]string{"/share": {}}}},
	}
	expiry := func(policy string, at time.Time) time.Time {
		return d.Expiry(backupdir.Manifest{UUID: "1", OperatorPolicy: policy, Created: at}, "/share")
	}
	assert.Equal(t, deleted.Add(24*time.Hour), expiry("nightly", taken))
	assert.Zero(t, expiry("", taken), "a manual backup")
	assert.Zero(t, expiry("weekly", taken), "its policy was deleted")
	assert.Zero(t, expiry("nightly", created.Add(-time.Hour)), "an earlier policy had the name")
}
