package conformance

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// comparing compares the metadata on the LUNs with the reports.
type comparing struct {
	Fake
	t       *testing.T
	readers []*vgread.Reader
	line    string // the current step
	equal   int
}

func newComparing(t *testing.T) *comparing {
	t.Helper()
	c := &comparing{Fake: newFake(t, "kvm-a", "kvm-b"), t: t}
	for _, name := range []string{"kvm-a", "kvm-b"} {
		h, err := c.SAN.Host(name)
		require.NoError(t, err)
		for _, read := range []vgread.ReadAt{h.ReadAt, vgread.Direct(h.Dir())} {
			deps := vgread.Deps{LVM: lvm.New(h.Runner(), h.SysDir()), Root: h.Dir(), ReadAt: read}
			deps.Uptime = func() time.Duration { return 0 }
			c.readers = append(c.readers, vgread.New(deps))
		}
	}
	return c
}

// options compares on each host after each step.
func (c *comparing) options() Options {
	return Options{
		Log: func(line string) { c.line = line },
		After: func(string) {
			for _, r := range c.readers {
				c.compare(c.t.Context(), r, c.line)
			}
		},
	}
}

func (c *comparing) compare(ctx context.Context, r *vgread.Reader, line string) {
	got, readErr := r.Read(ctx, "vg_san")
	if errors.Is(readErr, vgread.ErrBusy) {
		return
	}
	volumes, _, err := r.LVM.InventoryWithoutLock(ctx, "vg_san")
	require.NoError(c.t, err, line)
	vgs, err := r.LVM.VGsWithoutLock(ctx)
	require.NoError(c.t, err, line)
	isUnusual := func(v model.Volume) bool { return v.SegType != "linear" || v.Origin != "" }
	if vgs[0].MissingPVs > 0 || slices.ContainsFunc(volumes, isUnusual) {
		require.ErrorIs(c.t, readErr, vgread.ErrUnusual, line)
		return
	}
	if readErr != nil { // the lockspace is stopped, or an unused PV is flagged
		require.ErrorIs(c.t, readErr, vgread.ErrUnusual, line)
		return
	}
	for i := range volumes {
		volumes[i].VGSequence = got.Sequence // this report has none
	}
	require.Equal(c.t, vgs[0], got.VG, line)
	require.Equal(c.t, volumes, got.Volumes, line)
	c.equal++
}

func TestListingEqualsLVS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newComparing(t)
		steps, err := Run(t.Context(), c.Fake, c.options())
		require.NoError(t, err)
		require.Greater(t, c.equal, len(steps)*len(c.readers)/2, "most steps have only linear volumes")
	})
}

func TestListingEqualsLVSInFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newComparing(t)
		require.NoError(t, c.SAN.PlaceOnSecondLUN("vg_san"))
		steps, err := RunFaults(t.Context(), c.Fake, c.options())
		require.NoError(t, err)
		require.Greater(t, c.equal, len(steps))
	})
}
