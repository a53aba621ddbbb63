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

// The boothook runs with its paths below a directory, and with a function in place of udevadm.
func TestVendorDataBringsHardwareOnline(t *testing.T) {
	root := t.TempDir()
	device := filepath.Join(root, "lv")
	require.NoError(t, os.WriteFile(device, make([]byte, Size), 0o600))
	require.NoError(t, Write(t.Context(), device, Content{}))
	hook, isHook := strings.CutPrefix(string(read(t, device, "vendor-data")), "#cloud-boothook\n")
	require.True(t, isHook)

	policy := root + "/sys/devices/system/memory/auto_online_blocks"
	require.NoError(t, os.MkdirAll(root+"/sys/devices/system/cpu", 0o700))
	require.NoError(t, os.MkdirAll(filepath.Dir(policy), 0o700))
	script := "udevadm() { return 1; }\n" + strings.NewReplacer("/sys/", root+"/sys/", "/etc/", root+"/etc/").Replace(hook)
	for before, want := range map[string]string{"offline\n": "online\n", "online_movable\n": "online_movable\n"} {
		require.NoError(t, os.WriteFile(policy, []byte(before), 0o600))
		output, err := exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput()
		require.NoError(t, err, string(output))
		after, err := os.ReadFile(policy)
		require.NoError(t, err)
		assert.Equal(t, want, string(after))
	}

	rules, err := os.ReadFile(root + "/etc/udev/rules.d/80-virtlvm-hotplug.rules")
	require.NoError(t, err)
	assert.Contains(t, string(rules), `ATTR{online}="1"`)
}
