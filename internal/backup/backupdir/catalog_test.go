package backupdir_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/backup/backupdir"
)

func TestUntilExcludesWhatMayBeLater(t *testing.T) {
	t.Parallel()
	const now = 100
	at := func(hour int) time.Time { return time.Date(2027, 3, 1, hour, 0, 0, 0, time.UTC) }
	for name, test := range map[string]struct {
		hours       []int
		limit, want int // want is an index
	}{
		"correct clocks":                     {[]int{10, 20, 30}, 25, 1},
		"ahead":                              {[]int{10, 900, 30}, 35, 2},
		"behind, after a later backup":       {[]int{10, 20, 1}, 15, 0},
		"behind, as the last":                {[]int{10, 1, 2}, 15, 0},
		"behind, before a later backup":      {[]int{10, 1, 30}, 15, 0},
		"behind, before a backup in time":    {[]int{10, 1, 30}, 35, 2},
		"behind, with a limit in the future": {[]int{10, 1}, now + 1, 1},
	} {
		var all backupdir.Catalog
		for i, hour := range test.hours {
			all = append(all, backupdir.Entry{Manifest: backupdir.Manifest{
				Version: backupdir.Version, ID: fmt.Sprintf("20270301T10000%dZ-000000", i), Created: at(hour),
			}})
		}
		got, _ := all.Until(at(test.limit), at(now)).Find("")
		assert.Equal(t, all[test.want].ID, got.ID, name)
	}
}
