package vgread

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const recordedVG = "vg-4k"

// recordedHost has the two PVs, leases and reports of a real VG: LVM 2.03.31, with sectors of 4096 bytes.
func recordedHost(t *testing.T) *host {
	file := func(name string) []byte {
		data, err := os.ReadFile("testdata/" + name)
		require.NoError(t, err)
		return data
	}
	unpacked := func(name string) []byte {
		packed, err := gzip.NewReader(bytes.NewReader(file(name + ".gz")))
		require.NoError(t, err)
		data, err := io.ReadAll(packed)
		require.NoError(t, err)
		return data
	}
	h := newHost(t)
	for _, name := range []string{"loop0", "loop1"} {
		h.devices["/dev/"+name] = unpacked(name)
	}
	for _, program := range []string{"pvs", "lvs", "vgs"} {
		h.reports[program] = string(file(program + ".json"))
	}
	leases := map[int64][]byte{0: unpacked("lockspace"), 8 * leaseAt: unpacked("vglk")}
	h.ReadAt = func(ctx context.Context, device string, offset, length int64) ([]byte, error) {
		if device == "/dev/mapper/vg--4k-lvmlock" {
			return leases[offset], nil
		}
		return h.readAt(ctx, device, offset, length)
	}
	return h
}

func TestRealMetadataEqualsTheReports(t *testing.T) {
	h := recordedHost(t)
	m := h.metadata(recordedVG)
	volumes, _, _, err := h.LVM.Inventory(t.Context(), recordedVG)
	require.NoError(t, err)
	groups, err := h.LVM.VGs(t.Context(), recordedVG)
	require.NoError(t, err)

	require.Len(t, volumes, 2)
	assert.Equal(t, volumes, m.Volumes)
	assert.Equal(t, groups[0], m.VG)
	assert.EqualValues(t, 7, m.Sequence)
	assert.Equal(t, map[string]int64{"/dev/loop0": 1 << 20, "/dev/loop1": 1 << 20}, m.DataStarts)
}

func TestDifferenceTurnsTheReaderOff(t *testing.T) {
	for want, edit := range map[string]struct{ program, old, new string }{
		"lvs reports for One Tags [x=2], not [x=1]": {"lvs", "x=1", "x=2"},
		"lvs reports 1 volumes, not 2":              {"lvs", `"One"`, `"[One]"`},
		"vgs reports MetadataFree 512, not 519168":  {"vgs", "519168", "512"},
	} {
		h := recordedHost(t)
		h.reports[edit.program] = strings.Replace(h.reports[edit.program], edit.old, edit.new, 1)
		assert.ErrorContains(t, h.Verify(t.Context(), recordedVG), want)
		assert.Contains(t, h.Disabled(), want)
		assert.ErrorIs(t, h.readError(recordedVG), ErrUnusual)
		assert.Empty(t, h.version(recordedVG), "a listing that was misread would remain in use")
	}
}

func TestOnlyALastingDifferenceTurnsTheReaderOff(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*host)
		isSame bool
	}{
		"newer LVM": {func(h *host) { h.reports["vgs"] = strings.Replace(h.reports["vgs"], "wz--ns", "wz--ns-", 1) }, true},
		"new name of a device": {func(h *host) {
			h.devices["/dev/renamed"] = h.devices["/dev/loop1"]
			for program, report := range h.reports {
				h.reports[program] = strings.ReplaceAll(report, "loop1", "renamed")
			}
		}, true},
		"no report": {func(h *host) { h.reports["lvs"] = "garbage" }, false},
		"change in between": {func(h *host) {
			h.reports["lvs"] = strings.Replace(h.reports["lvs"], "x=1", "x=2", 1)
			h.reads = nil
			h.beforeRead = func(string, int64) {
				if len(h.reads) == 2 { // after those of Read
					h.devices["/dev/loop1"][areaStart]++
				}
			}
		}, false},
	} {
		h := recordedHost(t)
		h.metadata(recordedVG)
		tt.change(h)
		err := h.Verify(t.Context(), recordedVG)
		assert.Equal(t, tt.isSame, err == nil, "%s: %v", name, err)
		assert.Empty(t, h.Disabled(), name)
	}
}
