package jobstep

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/model"
)

// No machine of a test has device-mapper devices: what is none, or is not there, is no volume.
func TestSameScriptOfWhatIsNoVolume(t *testing.T) {
	v := model.Volume{ID: model.VolumeID{VG: "a-b", LV: "c-d"}, VG: "vg_san", LV: "vm1"}
	argv := SameStep(v, v)
	require.Equal(t, []string{"/dev/vg_san/vm1", "LVM-abcd", "/dev/vg_san/vm1", "LVM-abcd"}, argv[4:])
	for name, dev := range map[string]string{"nothing": filepath.Join(t.TempDir(), "none"), "a character device": "/dev/null"} {
		argv[4] = dev
		out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
		assert.Error(t, err, name)
		assert.NotEmpty(t, out, name)
	}
	assert.NoError(t, exec.Command(argv[0], argv[1:4]...).Run(), "nothing to look at")
}
