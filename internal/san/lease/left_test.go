package lease

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A stopped lockspace that lvmlockd still lists must not block guests in other VGs.
func TestLocalJustStopped(t *testing.T) {
	startedVG := "VG vg_san lock_type=sanlock X\nLS sanlock lvm_vg_san\nLK VG un ver 0\n"
	left := "VG vg_two lock_type=sanlock jjUR4a\nLS sanlock REM:lvm_vg_two\nLK VG un ver 0\n\n"
	again := "VG vg_two lock_type=sanlock jjUR4a\nLS sanlock lvm_vg_two\nLK LV ex OU72MS\n"
	for name, tt := range map[string]struct {
		info    string
		started bool
	}{
		"alone":                 {left, false},
		"first":                 {left + startedVG, false},
		"last":                  {startedVG + left, false},
		"started again, first":  {startedVG + again + left, true},
		"started again, behind": {left + startedVG + again, true},
	} {
		local, err := parseInfo(tt.info)
		require.NoError(t, err, name)
		assert.Equal(t, strings.Contains(tt.info, startedVG), local.VGs["vg_san"].Started, name)
		assert.Equal(t, tt.started, local.VGs["vg_two"].Started, name)
	}
}
