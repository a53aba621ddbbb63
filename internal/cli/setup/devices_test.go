package setup_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/cli/setup/setuptest"
)

// attachPowerFlex adds the blank device /dev/scinia, whose driver LVM does not know.
func (f *fixture) attachPowerFlex() {
	f.AddDevice("/dev/scinia", "disk", "")
	f.Write("/proc/devices", "Block devices:\n  8 sd\n252 scini\n")
	f.Write("/sys/class/block/scinia/dev", "252:0\n")
}

func TestCreateOnPowerFlexKeepsTheSiteTypes(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ file, before, after string }{
		"none":  {lvmConf, "devices {\n}\n", "devices {\n\ttypes = [ \"scini\", 16 ]\n}\n"},
		"site":  {lvmConf, "devices { types = [ \"fd\", 16 ] # A:\n}\n", "devices { types = [ \"scini\", 16, \"fd\", 16 ] # A:\n}\n"},
		"local": {localConf, "devices { types = [\"fd\",16] }\n", "devices { types = [ \"scini\", 16,\"fd\",16] }\n"},
		"known": {lvmConf, "devices { types = [ \"scini\", 32 ] }\n", "devices { types = [ \"scini\", 32 ] }\n"},
	} {
		f := creating(t)
		f.attachPowerFlex()
		f.opts.Devices = []string{"/dev/scinia"}
		f.Write(tt.file, tt.before)
		f.complete()
		assert.Contains(t, f.Files()[tt.file], tt.after, name)
		assert.Equal(t, 1, strings.Count(f.Files()[lvmConf]+f.Files()[localConf], "scini"), name)
	}
}

func TestJoinOnPowerFlex(t *testing.T) {
	t.Parallel()
	for _, vg := range []string{"vg_san", ""} {
		f := joining(t)
		f.attachPowerFlex()
		f.opts.VG = vg
		f.vg.PV = "/dev/scinia"
		f.vg.Driver = "scini"
		assert.Equal(t, 2, f.complete().HostID, "the plan has read the lockspace")
		assert.Contains(t, f.Lockspaces, "lvm_vg_san")
	}
}

func TestDriverOfAGuestsDeviceIsAddedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	f := joining(t)
	f.attachPowerFlex()
	f.cluster.Groups = append(f.cluster.Groups, &setuptest.Group{Name: "vg_guest", PV: "/dev/scinia", Driver: "scini"})
	f.complete()
	assert.NotContains(t, f.Files()[lvmConf], "scini")

	f.opts.DeviceTypes = []string{"scin"}
	_, err := f.tryPlan()
	require.ErrorContains(t, err, `lists no block device driver "scin"`)

	f.opts.DeviceTypes = []string{"scini", "sd"}
	assert.Contains(t, strings.Join(f.complete().Warnings, "\n"), "/dev/scinia, which has the volume group vg_guest")
	assert.Contains(t, f.Files()[lvmConf], `types = [ "scini", 16 ]`)
}

func TestDRBDIsJoinedButNotCreated(t *testing.T) {
	t.Parallel()
	f := creating(t)
	f.AddDevice("/dev/drbd0", "disk", "")
	f.opts.Devices = []string{"/dev/drbd0"}
	_, err := f.tryPlan()
	require.ErrorContains(t, err, "replicated by DRBD")

	f = joining(t)
	f.AddDevice("/dev/drbd0", "disk", "")
	f.vg.PV = "/dev/drbd0"
	assert.Contains(t, strings.Join(f.complete().Warnings, "\n"), "/dev/drbd0 is unsuitable for volume group vg_san")
}
