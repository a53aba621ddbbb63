package vg

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/sharedvg"
	"virtlvm/internal/san/lun"
)

// 'multipath -f' accepts a WWID, also with user_friendly_names, but no link in /dev/disk/by-id.
func TestUnmapAdviceNamesMapsByWWID(t *testing.T) {
	single := lun.Device{WWID: "3601"}
	assert.Empty(t, unmapAdvice(single).Message)
	assert.Equal(t, " after you have run 'multipath -w 3600; multipath -f 3600' on every host",
		unmapAdvice(single, lun.Device{WWID: "3600", Multipath: true}).Message)
}

// blindLVM lists no physical volume, because it ignores the one device that has a label.
type blindLVM struct{ deps.LUNs }

func (blindLVM) PVs(context.Context) ([]lun.PV, error) { return nil, nil }

func (blindLVM) Ignored(context.Context) (lun.Ignored, error) {
	return lun.Ignored{PVs: []lun.IgnoredPV{{UUID: "new", Name: "/dev/acme0", Driver: "acme"}}}, nil
}

func TestLUNWithoutWWIDNamesItsUnknownDriver(t *testing.T) {
	s := newSAN(deps.Deps{LUNs: blindLVM{}})
	require.ErrorContains(t, s.admit(t.Context(), "new", lun.Device{}), "run 'virtlvm setup --device-type acme'")
	require.ErrorIs(t, s.admit(t.Context(), "other", lun.Device{}), sharedvg.ErrNoPV)
}
