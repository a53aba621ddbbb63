package outage

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestOnlyAGuestThatWasStillThereHasCrashedWithItsHost(t *testing.T) {
	o := api.HostOutage{Host: "c", Began: time.Unix(0, 0)}
	for history, hasCrashed := range map[string]bool{
		"":                     true,
		"c:started b:migrated": false,
		"c:started c:stopped":  false,
		"c:started c:stopped a:started c:migrated": true,
		"c:started b:restarted a:migrated":         true,
		"c:started c:mishap":                       true,
	} {
		var entries []api.LogEntry
		for i, step := range strings.Fields(history) {
			host, what, _ := strings.Cut(step, ":")
			entryType := "guest." + strings.Replace(what, "mishap", "crashed", 1)
			entries = append(entries, api.LogEntry{ID: what + "/", Time: time.Unix(int64(1+i), 0), Event: true, Host: host, Type: entryType})
		}
		assert.Equal(t, hasCrashed, !hasLeft(o, lastOnHost(o, entries)), history)
	}
}
