package step

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/wait"
)

// ReadAt finds data in the last byte before 8 MiB.
func (d *fakeDevice) ReadAt(into []byte, at int64) (int, error) {
	clear(into)
	if at+int64(len(into)) == 8*mib {
		into[len(into)-1] = 1
	}
	return len(into), d.record("read:%d+%d", at/mib, len(into)/mib)
}

func TestResumedErasure(t *testing.T) {
	for name, tt := range map[string]struct {
		dev           fakeDevice
		code, seconds int
		want          string
	}{
		"rewritten":   {seconds: 5, want: "read:0+4 read:4+4 4+4 read:8+1 sync 9+1 sync"},
		"unreadable":  {dev: fakeDevice{fail: "read:8+1"}, seconds: 6, want: "read:0+4 read:4+4 4+4 read:8+1 8+1 sync 9+1 sync"},
		"write error": {dev: fakeDevice{fail: "4+4"}, code: 1, want: "read:0+4 read:4+4 4+4"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var stdout, stderr strings.Builder
			h := Host{Devices: &tt.dev, Sleep: wait.Sleep, Stdout: &stdout, Stderr: &stderr}
			start := time.Now()
			assert.Equal(t, tt.code, h.Run(t.Context(), EraseSteps("dev", "U", 9*mib, 10*mib, 1, false)[0].Argv[2:]), name)
			assert.Equal(t, tt.want, strings.Join(tt.dev.events, " "), name)
			assert.Equal(t, time.Duration(tt.seconds)*time.Second, time.Since(start), name)
			_, checking := Checking(stdout.String())
			assert.Equal(t, tt.code != 0, checking, name)
		})
	}
}
