// Package setuptest simulates freshly installed hosts for tests of setup. Files are real and live in a temporary
// directory; programs are simulated.
package setuptest

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/setup"
	"virtlvm/internal/config"
	"virtlvm/internal/san/lease"
)

// GeneratedName is the name of a sanlock daemon that started without our_host_name.
const GeneratedName = "0b3f1c52-7a0e-4c59-9d1b-5f2a6c8e4d70.kvm"

// Cluster is the storage and the network that machines share.
type Cluster struct {
	Groups   []*Group
	Machines map[string]*Machine // reachable over SSH
}

// Group is a volume group on one device.
type Group struct {
	Name, PV, LockType string
	Autoactivation     bool
	Unlisted           bool   // missing from the devices file
	Driver             string // of PV, if LVM does not know it by itself
	Slots              []lease.Slot
	Tags               []string
}

// Device is a row of lsblk.
type Device map[string]any

// Machine is a Debian 12 host whose lock daemons run with their default configuration.
type Machine struct {
	*setup.Host
	t       *testing.T
	cluster *Cluster
	mu      sync.Mutex

	Devices    []Device
	Signatures string            // output of wipefs
	Units      map[string]string // "active", "inactive", "masked" or "not-found"
	Addresses  map[string]string // output of getent by host name
	Lockspaces map[string]int    // host ID by lockspace
	// The settings that the running daemons have loaded.
	SanlockName, DaemonName string
	Watchdog, HookSeen      bool
	Timing                  lease.Timing // zero for a sanlock before 3.9, which has no such settings
	gateRuns                bool

	// Intercept sees each command line before it runs. A result other than "" is the stderr of a failure.
	Intercept func(command string) string
	OnSleep   func()
	Changes   []string // commands that changed something
	Messages  []string
}

// Add installs a machine with the blank devices /dev/sdb and /dev/sdc.
func (c *Cluster) Add(t *testing.T, name string) *Machine {
	m := &Machine{
		t: t, cluster: c, SanlockName: GeneratedName, DaemonName: name, Lockspaces: map[string]int{},
		Intercept: func(string) string { return "" }, OnSleep: func() {},
		Units: map[string]string{"wdmd": "inactive", "sanlock": "active", "lvmlockd": "inactive", "virtlvmd": "active", "libvirtd": "active", "virtqemud": "not-found"},
	}
	m.Host = &setup.Host{
		Root: t.TempDir(), Hostname: name, Config: config.Default(), Runner: m, Check: m.check,
		Log: func(message string) { m.Messages = append(m.Messages, message) },
		After: func(time.Duration) <-chan time.Time {
			m.OnSleep()
			return time.After(0)
		},
	}
	for _, program := range []string{"lvm", "lvmlockd", "sanlock", "wipefs", "modprobe", "virtlvm"} {
		m.Write("/usr/bin/"+program, "")
	}
	m.Write("/run/utmp", "")
	m.Write("/etc/lvm/lvm.conf", "global {\n\t# use_lvmlockd = 0\n}\n")
	m.Write("/etc/lvm/lvmlocal.conf", "local {\n\t# host_id = 0\n}\n")
	m.Write("/etc/default/sanlock", "sanlock_opts=\"-w 0\"\n")
	m.Write("/etc/ssh/ssh_host_ed25519_key.pub", newKey())
	m.installLibvirt()
	m.AddDevice("/dev/sdb", "disk", "")
	m.AddDevice("/dev/sdc", "disk", "")
	if c.Machines == nil {
		c.Machines = map[string]*Machine{}
	}
	c.Machines[name] = m
	return m
}

// AddDevice adds a blank block device.
func (m *Machine) AddDevice(name, kind, parent string) {
	m.Write(name, strings.Repeat("\x00", 512))
	m.Devices = append(m.Devices, Device{"name": name, "kname": name, "pkname": parent, "type": kind, "wwn": nil, "size": 1 << 30, "phy-sec": 512})
}

// Write creates or replaces a file.
func (m *Machine) Write(name, content string) {
	require.NoError(m.t, os.MkdirAll(filepath.Dir(m.Root+name), 0o700))
	require.NoError(m.t, os.WriteFile(m.Root+name, []byte(content), 0o600))
}

// Files returns the content of all files in /etc and /root by path.
func (m *Machine) Files() map[string]string {
	files, root := map[string]string{}, os.DirFS(m.Root)
	require.NoError(m.t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasPrefix(path, "etc/") && !strings.HasPrefix(path, "root/") {
			return err
		}
		data, err := fs.ReadFile(root, path)
		files["/"+path] = string(data)
		return err
	}))
	return files
}

func (m *Machine) check(context.Context) ([]api.CheckReport, error) {
	hook := api.CheckResult{ID: "libvirt.hook_seen", State: api.CheckPass}
	if !m.HookSeen {
		hook.State, hook.Repairs = api.CheckFail, []api.Repair{{ID: "libvirt.hook_seen:libvirtd"}}
	}
	return []api.CheckReport{{Host: m.DaemonName, Results: []api.CheckResult{hook}}}, nil
}
