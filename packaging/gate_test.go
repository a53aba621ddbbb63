package packaging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/lockdriver"
)

const (
	ownSettings  = "#lock_manager = \"lockd\"\nuser = \"qemu\"\n"
	lockdSetting = "lock_manager = \"lockd\"\n"
)

func gatedHost(t *testing.T) *host {
	h := newHost(t)
	h.write(lockdriver.QEMUConf, ownSettings+lockdSetting, 0o600)
	for _, link := range []string{lockdriver.ServiceLink, lockdriver.SocketLink} {
		require.NoError(t, os.MkdirAll(filepath.Dir(h.path(link)), 0o755))
		require.NoError(t, os.Symlink(os.DevNull, h.path(link)))
	}
	return h
}

func (h *host) read(name string) string {
	data, err := os.ReadFile(h.path(name))
	require.NoError(h.t, err)
	return string(data)
}

func TestUpgradeRestartsTheGate(t *testing.T) {
	for name, m := range managers() {
		h := gatedHost(t)
		h.write("show", "ExecStart={ path=/usr/sbin/virtlockd ; argv[]=/usr/sbin/virtlvm-gate }\n", 0o644)
		h.do(m.upgrade)
		assert.Contains(t, strings.Join(h.calls(), "\n"), "restart virtlockd.service", name)
		assert.Equal(t, ownSettings+lockdSetting, h.read(lockdriver.QEMUConf), name)
		assert.FileExists(t, h.path(lockdriver.ServiceLink), name)
	}
}

func TestPackageEnablesTheGate(t *testing.T) {
	const enable = "hook virtlvm setup --default-gate" // after the hook, so that the restarted libvirt finds it
	for name, m := range managers() {
		h := newHost(t)
		for _, scripts := range [][][]string{m.install, m.upgrade} {
			h.do(scripts)
			assert.Contains(t, h.calls(), enable, name)
		}

		h.write("broken", "", 0o644)
		h.write("etc/lvm/lvm.conf", "use_lvmlockd = 1\n", 0o644)
		assert.Contains(t, h.do(m.upgrade), "the gate is not enabled", "a refusal does not fail the %s", name)
		assert.Contains(t, h.calls(), enable, name)

		require.NoError(t, os.RemoveAll(h.path("run/systemd")))
		h.do(m.install)
		assert.NotContains(t, h.calls(), enable, "%s without systemd", name)
	}
}

func TestGateGoesWithItsProgram(t *testing.T) {
	for name, scripts := range map[string][][]string{
		"deb removal":   managers()["deb"].remove,
		"rpm removal":   managers()["rpm"].remove,
		"deb downgrade": {{"deb/prerm", "upgrade", "0.3.0-1"}},
		"rpm downgrade": {{"rpm/preun", "1"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := gatedHost(t)
			h.write("usr/lib/virtlvm/notes", "# of an earlier release", 0o755)
			h.write("show", "active\n", 0o644)
			assert.Contains(t, h.do(scripts), "the gate is off")
			assert.Regexp(t, `(?s)restart libvirtd.*stop virtlockd.service.*daemon-reload`, h.read("calls"))
			assert.Equal(t, ownSettings, h.read(lockdriver.QEMUConf))
			assert.NoFileExists(t, h.path(lockdriver.ServiceLink))
			assert.NoFileExists(t, h.path(lockdriver.SocketLink))
			assert.Empty(t, h.do(scripts))
		})
	}
}

func TestRealVirtlockdLivesThroughEverything(t *testing.T) {
	for name, m := range managers() {
		h := newHost(t)
		h.write(lockdriver.QEMUConf, lockdSetting, 0o600)
		h.write("show", "ExecStart={ path=/usr/sbin/virtlockd ; argv[]=/usr/sbin/virtlockd }\n", 0o644)
		for _, scripts := range [][][]string{m.install, m.upgrade, m.remove, m.purge} {
			h.do(scripts)
		}
		assert.NotRegexp(t, `(start|stop) virtlockd`, strings.Join(h.calls(), "\n"), name)
		assert.Equal(t, lockdSetting, h.read(lockdriver.QEMUConf), name)
	}
}

func TestNotesOnTheGate(t *testing.T) {
	notes := func(h *host) string {
		h.write("etc/lvm/lvm.conf", "global {\n\tuse_lvmlockd = 1\n}\n", 0o644)
		return h.must("notes.sh", h.root)
	}
	h := newHost(t)
	assert.Contains(t, notes(h), "virtlvm setup --gate on")
	h.write("etc/virtlvm/no-gate", "", 0o644)
	assert.Empty(t, notes(h))
	assert.Empty(t, notes(gatedHost(t)))
}
