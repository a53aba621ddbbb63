package setuptest

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/lockdriver"
)

// Driver is the file of libvirt's lockd driver.
const Driver = "/usr/lib/x86_64-linux-gnu/libvirt/lock-driver/lockd.so"

func (m *Machine) installLibvirt() {
	m.Units["virtlockd"] = "inactive"
	m.Write(Driver, "")
	m.Write(lockdriver.QEMUConf, "#lock_manager = \"lockd\"\n")
	m.Write("/usr/lib/virtlvm/gate/virtlockd.service.conf", "[Service]\n")
	m.Write("/usr/lib/virtlvm/gate/virtlockd.socket.conf", "[Socket]\n")
	m.ProbeGate = func(context.Context) (bool, error) { return m.gateRuns, nil }
	m.RestartLibvirt()
}

// LockDriver returns the state of libvirt's lock driver.
func (m *Machine) LockDriver() lockdriver.State {
	state, err := lockdriver.Read(os.DirFS(m.Root))
	require.NoError(m.t, err)
	return state
}

// RestartLibvirt lets libvirtd load the configured lock driver.
func (m *Machine) RestartLibvirt() {
	m.Write("/run/libvirtd.pid", "300")
	m.Write("/proc/300/comm", "libvirtd\n")
	m.Write("/proc/300/maps", "/usr/sbin/libvirtd\n"+filepath.Dir(Driver)+"/"+m.LockDriver().Driver+".so\n")
}

// removeGate runs the real script, which calls no systemctl in a root without systemd.
func (m *Machine) removeGate(ctx context.Context) error {
	dir, err := os.Getwd()
	for err == nil && dir != "/" {
		script := filepath.Join(dir, "packaging/remove-gate.sh")
		if _, err := os.Stat(script); err == nil {
			defer m.RestartLibvirt()
			m.gateRuns = false
			return exec.CommandContext(ctx, script, m.Root).Run()
		}
		dir = filepath.Dir(dir)
	}
	return errors.Join(err, errors.New("cannot find packaging/remove-gate.sh"))
}
