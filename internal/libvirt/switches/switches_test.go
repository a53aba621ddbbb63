package switches

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func status(reason, private, top, mirror string) string {
	return fmt.Sprintf(`<domstatus state='running' reason='%s' pid='700'>%s<domain type='kvm'><name>vm1</name>
		<uuid>11111111-2222-4333-8444-000000000001</uuid><devices><disk type='file'><source file='%s'/>%s<target dev='vda'/></disk>
		</devices></domain></domstatus>`, reason, private, top, mirror)
}

func copying(ready string) string {
	return status("booted", "<blockjobs><blockjob name='copy'/></blockjobs>", "/a",
		"<mirror type='file' job='copy' "+ready+"><source file='/b'/></mirror>")
}

var (
	starting = status("starting up", "", "/a", "")
	idle     = status("booted", "", "/a", "")
	switched = status("booted", "", "/b", "")
	snapshot = status("booted", "<job type='none' async='snapshot'/>", "/a", "")
	pivoting = copying("ready='pivot'")
)

func TestOnlyAnUnfinishedPivotOrASnapshotLeavesDoubt(t *testing.T) {
	for name, tc := range map[string]struct {
		versions []string
		doubt    bool
	}{
		"a job that was never ready":   {[]string{copying(""), idle}, false},
		"a job that has not pivoted":   {[]string{copying("ready='yes'"), idle}, false},
		"a pivot without a result":     {[]string{pivoting, idle}, true},
		"the same, before another job": {[]string{pivoting, idle, copying(""), idle}, true},
		"a completed pivot":            {[]string{pivoting, switched}, false},
		"a snapshot":                   {[]string{snapshot, idle}, true},
		"a job after a snapshot":       {[]string{snapshot, copying(""), idle}, false},
		"the next run":                 {[]string{pivoting, idle, starting}, false},
	} {
		h := &History{guests: map[string]*guest{}}
		for _, doc := range append([]string{starting}, tc.versions...) {
			h.applyVersion("vm1", []byte(doc))
		}
		assert.Equal(t, tc.doubt, h.guests["vm1"].mayBeSwitching(), name)
	}
}

// follow returns a History that knows an idle vm1, and a function that replaces the status file as libvirt does.
func follow(t *testing.T) (h *History, save func(doc string)) {
	t.Helper()
	h = &History{Dir: t.TempDir()}
	save = func(doc string) {
		path := filepath.Join(h.Dir, "vm1.xml")
		require.NoError(t, os.WriteFile(path+".new", []byte(doc), 0o600))
		require.NoError(t, os.Rename(path+".new", path))
	}
	save(idle)
	require.True(t, h.MayBeSwitching("vm1"), "it does not follow yet")

	ended := make(chan error, 1)
	go func() { ended <- h.Follow(t.Context()) }()
	for h.MayBeSwitching("vm1") {
		select {
		case err := <-ended:
			require.True(t, errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSYS), "%v", err)
			t.Skip("fanotify needs root")
		case <-time.After(time.Millisecond):
		}
	}
	t.Cleanup(func() { assert.ErrorIs(t, <-ended, context.Canceled) })
	return h, save
}

func TestAReplacedVersionIsNotMissed(t *testing.T) {
	h, save := follow(t)
	save(copying(""))
	save(idle)
	require.False(t, h.MayBeSwitching("vm1"))

	h.mu.Lock() // nothing is read until both versions are gone
	save(pivoting)
	save(idle)
	require.NoError(t, os.Remove(filepath.Join(h.Dir, "vm1.xml")))
	h.mu.Unlock()
	assert.True(t, h.MayBeSwitching("vm1"))
	assert.True(t, h.MayBeSwitching("unknown"))
}

func TestAFailedWriteLeavesDoubtUntilTheNextStart(t *testing.T) {
	h, save := follow(t)
	save(pivoting[:50])
	save(idle)
	assert.True(t, h.MayBeSwitching("vm1"))
	save(starting)
	assert.False(t, h.MayBeSwitching("vm1"))
}
