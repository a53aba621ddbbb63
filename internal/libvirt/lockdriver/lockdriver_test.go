package lockdriver

import (
	"io/fs"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func read(t *testing.T, root fs.FS) State {
	s, err := Read(root)
	require.NoError(t, err)
	return s
}

func TestDriverSetting(t *testing.T) {
	for text, want := range map[string]string{
		`#lock_manager = "lockd"`:                              "",
		`lock_manager = "nop"`:                                 "",
		"\tlock_manager='lockd'# why\r\n":                      "lockd",
		"lock_manager = \"sanlock\"\nlock_manager = \"lockd\"": "sanlock",
	} {
		assert.Equal(t, want, read(t, fstest.MapFS{QEMUConf[1:]: {Data: []byte(text)}}).Driver, text)
		assert.Empty(t, read(t, fstest.MapFS{QEMUConf[1:]: {Data: []byte(CommentOut(text, ManagerKey))}}).Driver, text)
	}
}

func TestRunningDaemon(t *testing.T) {
	maps := &fstest.MapFile{Data: []byte("/usr/bin/sleep\n")}
	root := fstest.MapFS{
		QEMUConf[1:]: {Data: []byte(`lock_manager = "lockd"`)}, "run/virtqemud.pid": {Data: []byte("9")}, "proc/9/maps": maps,
		"proc/9/comm": {Data: []byte("sleep\n")},
	}
	assert.Empty(t, read(t, root).Daemon, "the PID was reused")
	root["proc/9/comm"].Data = []byte("virtqemud\n")
	maps.Data = []byte("/usr/sbin/virtqemud\n")
	assert.True(t, read(t, root).NeedsRestart())
	maps.Data = append(maps.Data, "/usr/lib64/libvirt/lock-driver/lockd.so (deleted)\n"...)
	assert.True(t, read(t, root).Announces())
	assert.Equal(t, "virtlockd", read(t, root).Other())

	root[ServiceLink[1:]] = &fstest.MapFile{}
	assert.Empty(t, read(t, root).Other())
	root[LockdConf[1:]] = &fstest.MapFile{Data: []byte("auto_disk_leases = 0\nlvm_lockspace_dir = '/x'\n"), ModTime: time.Unix(1, 0)}
	assert.Equal(t, []string{"auto_disk_leases", "lvm_lockspace_dir"}, read(t, root).Overrides)
	assert.True(t, read(t, root).NeedsRestart())
}
