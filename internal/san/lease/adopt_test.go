package lease

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
)

func TestLeaseAdoptedBetweenTwoQueriesIsNotFree(t *testing.T) {
	const status = "daemon kvm-a\nr lvm_vg:lv-uuid:/dev/mapper/vg-lvmlock:70254592:1 p 812\n"
	orphans, err := parseOrphans(status, nil) // lvmlockd was down at the first query
	require.NoError(t, err)
	assert.Equal(t, []Orphan{{VG: "vg", LV: "lv-uuid", Mode: model.ModeEX}}, orphans)
	orphans, err = parseOrphans(status, map[string]LocalVG{"vg": {Started: true}})
	require.NoError(t, err)
	assert.Empty(t, orphans)
}
