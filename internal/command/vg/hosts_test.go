package vg

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/san/lun"
)

// 'multipath -f' accepts a WWID, also with user_friendly_names, but no link in /dev/disk/by-id.
func TestUnmapAdviceNamesMapsByWWID(t *testing.T) {
	single := lun.Device{WWID: "3601"}
	assert.Empty(t, unmapAdvice(single))
	assert.Equal(t, " after you have run 'multipath -w 3600; multipath -f 3600' on every host",
		unmapAdvice(single, lun.Device{WWID: "3600", Multipath: true}))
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
	require.ErrorIs(t, s.admit(t.Context(), "other", lun.Device{}), deps.ErrNoPV)
}

func TestOlderHostGetsNoVendorWWID(t *testing.T) {
	var received request
	s := newSAN(deps.Deps{Host: "kvm-a", Peers: api.CallerFunc(func(_ context.Context, host, path string, in, out any) error {
		if path == callStorage.Path {
			received = in.(request)
		} else if host == "current" {
			out.(*api.Hello).Version.Features = api.Features()
		}
		return nil
	})})
	send := func(host, op, wwid string) request {
		assert.Empty(t, s.ask(t.Context(), host, request{Op: op, LUN: lun.Device{WWID: wwid, Size: 7}}).Problem)
		return received
	}
	assert.Equal(t, "rbd-1-2-3", send("current", opProbe, "rbd-1-2-3").LUN.WWID)
	assert.Equal(t, "3600a", send("older", opProbe, "3600a").LUN.WWID)
	assert.Zero(t, send("older", opProbe, "rbd-1-2-3"))
	assert.Equal(t, request{Op: opAdmit, LUN: lun.Device{Size: 7}}, send("older", opAdmit, "emc-vol-1-2"))
}
