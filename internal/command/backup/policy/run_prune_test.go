package policy

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

func TestRequestedRunDisplacesBackups(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	backup := func(id, policy string, age time.Duration) backupdir.Entry {
		return backupdir.Entry{Manifest: backupdir.Manifest{ID: id, Policy: policy, Created: now.Add(-age), Due: now.Add(-age)}}
	}
	damaged := backup("damaged", "nightly", 30*time.Hour)
	damaged.Problem = errors.New("an image is missing")
	present := backupdir.Catalog{
		backup("manual", "", 72*time.Hour), damaged, backup("yesterday", "nightly", 24*time.Hour), backup("today", "nightly", time.Hour),
	}

	for name, test := range map[string]struct {
		keep api.Retention
		want []string
	}{
		"there is room":               {keep: api.Retention{Last: 3}},
		"the new backup counts":       {keep: api.Retention{Last: 2}, want: []string{"yesterday"}},
		"it replaces that of its day": {keep: api.Retention{Daily: 7}, want: []string{"today"}},
	} {
		t.Run(name, func(t *testing.T) {
			ids, err := displaced(present, backupdir.Rules{Retention: test.keep, TimeZone: "UTC", Policy: "nightly"}, now)
			require.NoError(t, err)
			assert.Equal(t, test.want, ids)
		})
	}
}
