package seed

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	firstKey  = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA first"
	secondKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAB second"

	authorizedKeys = "home/debian/.ssh/authorized_keys"
	hostKey        = "etc/ssh/ssh_host_ed25519_key.pub"

	formattingUserData = `#cloud-config
bootcmd: [echo bootcmd >>/events]
runcmd: [echo runcmd >>/events]
fs_setup:
  - {device: /dev/null, partition: none, filesystem: ext4, overwrite: true, cmd: echo format >>/events}
`
)

// systemFiles is a guest that has never booted. Its tools present the directory /seed as a disk, and note in /events with which
// address the card is started and stopped.
var systemFiles = map[string]string{
	"etc/passwd":             "root:x:0:0::/root:/bin/sh\n",
	"etc/shadow":             "root:*:1::::::\n",
	"etc/group":              "root:x:0:\n",
	"etc/login.defs":         "",
	"etc/os-release":         "ID=debian\n",
	"etc/ssh/sshd_config":    "",
	"etc/network/interfaces": "source /etc/network/interfaces.d/*\n",
	"etc/cloud/cloud.cfg": `
datasource_list: [NoCloud]
log_basic: false
ssh_genkeytypes: [ed25519]
users: [default]
cloud_init_modules: [bootcmd, disk_setup, set_hostname, update_hostname, users_groups, ssh]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts_user]
system_info: {distro: debian, default_user: {name: debian, lock_passwd: false}, network: {renderers: [eni], activators: [eni]}}
`,
	"tools/blkid":   "#!/bin/sh\ncase $* in *vfat* | *CIDATA*) echo /dev/vdb ;; esac\n",
	"tools/mount":   "#!/bin/sh\nfor target; do :; done; cp /seed/* $target\n",
	"tools/umount":  "#!/bin/sh\nrm $1/*\n",
	"tools/udevadm": "#!/bin/sh\n",
	"tools/ifquery": "#!/bin/sh\n",
	"tools/ifup":    "#!/bin/sh\ntest $1 != veth0 && mkdir /run/up 2>/dev/null && note up\nexit 0\n",
	"tools/ifdown":  "#!/bin/sh\ntest $1 != veth0 && rmdir /run/up && note down\nexit 0\n",
	"tools/note":    "#!/bin/sh\necho $1 $(grep -hoE '192[0-9.]*/24|inet dhcp' /etc/network/interfaces.d/*) >>/events\n",
}

// machine runs the real stages of cloud-init in a directory.
type machine struct {
	t                  *testing.T
	root, library, mac string
}

func newMachine(t *testing.T) *machine {
	if err := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "true").Run(); err != nil {
		t.Skip("it needs the right to create namespaces")
	}
	m := &machine{t: t, root: t.TempDir(), library: cloudInit(t), mac: firstMAC}
	t.Parallel() // after the set-up of cloud-init
	for path, text := range systemFiles {
		m.write(path, text)
	}
	stages, err := os.ReadFile("testdata/stages.py")
	require.NoError(t, err)
	m.write("tools/cloud-init", string(stages))
	return m
}

func (m *machine) write(path, text string) {
	path = filepath.Join(m.root, path)
	require.NoError(m.t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(m.t, os.WriteFile(path, []byte(text), 0o755))
}

func (m *machine) read(path string) string {
	text, err := os.ReadFile(filepath.Join(m.root, path))
	require.NoError(m.t, err)
	return string(text)
}

// boot returns the events of one boot with a seed.
func (m *machine) boot(c Content) []string {
	device := filepath.Join(m.t.TempDir(), "lv")
	require.NoError(m.t, os.WriteFile(device, make([]byte, Size), 0o600))
	require.NoError(m.t, Write(m.t.Context(), device, c))
	require.NoError(m.t, os.RemoveAll(m.root+"/seed"))
	for _, name := range []string{"meta-data", "user-data", "vendor-data", "network-config"} {
		if name != "network-config" || c.NetworkConfig != "" {
			m.write("seed/"+name, string(read(m.t, device, name)))
		}
	}

	m.write("events", "")
	output, err := exec.CommandContext(m.t.Context(), "unshare", "--mount", "--net", "--uts", "--ipc", "--pid", "--fork", "--kill-child",
		"testdata/boot.sh", m.root, m.library, m.mac).CombinedOutput()
	require.NoError(m.t, err, string(output))
	m.t.Log(string(output))
	return strings.Split(strings.TrimSpace(m.read("events")), "\n")
}

func newSeed(t *testing.T, userData string) Content {
	config := configOf(t, card("eth0", firstMAC, StaticSubnet("192.0.2.10/24")))
	return Content{Identity: Identity{"1", "web"}, SSHKeys: []string{firstKey}, UserData: userData, NetworkConfig: config}
}

func withKeys(before Content, revision string, keys ...string) Content {
	after := before
	after.SSHKeys = keys
	return after.Revised(before, revision)
}

func withCards(t *testing.T, before Content, revision string, cards ...Interface) Content {
	after := before
	after.NetworkConfig = configOf(t, cards...)
	return after.Revised(before, revision)
}

func TestLaterBootsTakeKeysAndAddressesAndNothingElse(t *testing.T) {
	m := newMachine(t)
	c := newSeed(t, formattingUserData)
	require.Equal(t, []string{"up 192.0.2.10/24", "bootcmd", "format", "runcmd"}, m.boot(c))
	firstHostKey := m.read(hostKey)

	c = withKeys(c, "a", secondKey)
	c = withCards(t, c, "b", card("eth0", secondMAC, StaticSubnet("192.0.2.11/24")))
	assert.Equal(t, []string{"up 192.0.2.10/24", "bootcmd"}, m.boot(c), "the card does not have its new MAC address yet")
	assert.Contains(t, m.read(authorizedKeys), secondKey)

	m.write(authorizedKeys, "")
	m.mac = secondMAC
	assert.Equal(t, []string{"up 192.0.2.10/24", "down 192.0.2.10/24", "up 192.0.2.11/24", "bootcmd"}, m.boot(c))
	assert.Empty(t, m.read(authorizedKeys), "a key that was revoked inside the guest stays so")

	c = withKeys(c, "c", firstKey)
	assert.Equal(t, []string{"up 192.0.2.11/24", "bootcmd"}, m.boot(c), "a new key leaves the network alone")
	assert.Contains(t, m.read(authorizedKeys), firstKey)
	assert.Equal(t, firstHostKey, m.read(hostKey))

	assert.Equal(t, []string{"up 192.0.2.11/24", "bootcmd", "format", "runcmd"}, m.boot(c.Renewed(Identity{"2", "web"})))
	assert.NotEqual(t, firstHostKey, m.read(hostKey))
}

func TestFirstBootTakesAllOfARevisedSeed(t *testing.T) {
	m := newMachine(t)
	c := withKeys(newSeed(t, "#!/bin/sh\necho script >>/events\n"), "a", secondKey)
	c = withCards(t, c, "b", card("eth0", firstMAC, StaticSubnet("192.0.2.11/24")))
	assert.Equal(t, []string{"up 192.0.2.11/24", "script"}, m.boot(c))
	assert.Equal(t, secondKey+"\n", m.read(authorizedKeys))

	m.mac = secondMAC // as in a restored copy
	assert.Equal(t, []string{"up 192.0.2.11/24", "down 192.0.2.11/24", "up inet dhcp"}, m.boot(withCards(t, c, "c")))
}
