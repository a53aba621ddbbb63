package vgread

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/directio"
)

func TestUnchangedVGCostsOneReadForEachPV(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		first := h.metadata("vg")
		assert.Equal(t, []string{"/dev/a@0", "/dev/b@0"}, h.readsOf(func() { assert.Equal(t, first.Version, h.version("vg")) }))
		assert.Equal(t, []string{"/dev/a@0", "/dev/b@0"}, h.readsOf(func() { assert.Same(t, first, h.metadata("vg")) }))
	})
}

func TestEachCommitIsSeenAroundTheRing(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		var wrapped bool
		for sequence := 2; sequence < 50; sequence++ {
			text := vgText("vg", sequence, "ab", lvText("one", 1), lvText("moving", sequence))
			wrapped = wrapped || h.ring+uint64(len(text)) > areaSize
			h.commit(text, "a", "b")
			m := h.metadata("vg")
			require.EqualValues(t, sequence, m.Sequence)
			require.EqualValues(t, sequence, m.Volumes[1].VGSequence)
			require.Equal(t, fmt.Sprintf("/dev/a(%d)", sequence), m.Volumes[0].Segments[0].Devices)
		}
		assert.True(t, wrapped)
		assert.Equal(t, 1, h.runs)
	})
}

func TestUnchangedVolumesAreNotParsedAgain(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		before := h.metadata("vg")
		h.commit(vgText("vg", 2, "ab", lvText("two", 2), lvText("one", 1)), "a", "b")
		h.version("vg") // this one is never parsed
		h.commit(vgText("vg", 3, "ab", lvText("two", 2), lvText("one", 1)), "a", "b")
		after := h.metadata("vg")
		assert.Same(t, &before.Volumes[0].Tags[0], &after.Volumes[0].Tags[0])
		assert.Equal(t, before.VG.Free-4<<20, after.Volumes[0].VGFree)
		assert.EqualValues(t, 1, before.Volumes[0].VGSequence, "the old version has changed")
	})
}

func TestSimultaneousReadsShareOneResult(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.beforeRead = func(string, int64) { time.Sleep(time.Millisecond) }
		results := make([]*Metadata, 8)
		var readers sync.WaitGroup
		for i := range results {
			readers.Go(func() { results[i] = h.metadata("vg") })
		}
		readers.Wait()
		for _, m := range results {
			assert.Same(t, results[0], m)
		}
		assert.Equal(t, 1, h.runs)
		assert.Equal(t, 1, strings.Count(strings.Join(h.reads, " "), "/dev/a@4608"), "reads of the text")
	})
}

func TestReadWaitsForTheOwnerOfTheLease(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.owner = 2
		assert.NotEmpty(t, h.version("vg"))
		assert.ErrorIs(t, h.readError("vg"), ErrBusy)
		began := time.Now()
		assert.ErrorIs(t, h.readError("vg"), ErrBusy)
		assert.Zero(t, time.Since(began), "each version is awaited once")

		h.commit(vgText("vg", 1, "ab")+"\n", "a", "b")
		finish := time.Now().Add(100 * time.Millisecond)
		h.beforeRead = func(_ string, offset int64) {
			if offset == leaseAt && h.owner != 0 && time.Now().After(finish) { // between the header and the lease
				h.commit(vgText("vg", 2, "ab"), "a", "b")
				h.owner = 0
			}
		}
		assert.EqualValues(t, 2, h.metadata("vg").Sequence)

		h.owner = 2
		assert.EqualValues(t, 2, h.metadata("vg").Sequence, "a writer that has not committed comes later")
	})
}

func TestVGWithoutLeaseVolumeIsReadOnceItHasOne(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.broken["/dev/mapper/vg-lvmlock"] = os.ErrNotExist
		assert.ErrorIs(t, h.readError("vg"), ErrUnusual)
		clear(h.broken)
		assert.Len(t, h.metadata("vg").Volumes, 1)
	})
}

func TestCommitInProgressIsAwaited(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.version("vg")
		text := vgText("vg", 2, "ab")
		h.commit(text, "a")
		began := time.Now()
		h.beforeRead = func(string, int64) {
			if time.Since(began) > 0 {
				h.beforeRead = nil
				h.commit(text, "b")
			}
		}
		assert.EqualValues(t, 2, h.metadata("vg").Sequence)
		assert.Equal(t, 1, h.runs)
	})
}

func TestFaultsYieldNoVersion(t *testing.T) {
	next := vgText("vg", 2, "ab")
	for name, spoil := range map[string]func(*host){
		"torn header":  func(h *host) { h.devices["/dev/b"][areaStart+48]++ },
		"torn label":   func(h *host) { h.devices["/dev/b"][sector+40]++ },
		"stale area":   func(h *host) { h.commit(next, "a") },
		"empty area":   func(h *host) { h.commit("", "b") },
		"another PV":   func(h *host) { writeLabel(h.devices["/dev/b"], "x", span{areaStart, areaSize}) },
		"unreadable":   func(h *host) { h.broken["/dev/b"] = os.ErrInvalid },
		"short device": func(h *host) { h.devices["/dev/b"] = h.devices["/dev/b"][:4096] },
		"flagged PV":   func(h *host) { h.commit(strings.Replace(next, "flags = []", `flags = ["MISSING"]`, 1), "a", "b") },
		"unknown PV":   func(h *host) { h.commit(vgText("vg", 2, "abc"), "a", "b") },
		"no syntax":    func(h *host) { h.commit(next[:100], "a", "b") },
		"missing PV": func(h *host) {
			h.pvs[1].Device = "[unknown]"
			h.warning = "  WARNING: Couldn't find device with uuid b.\n  WARNING: VG vg is missing PV b (last written to /dev/b).\n"
			h.Rebind()
		},
		"torn text": func(h *host) {
			at := areaStart + h.ring
			h.commit(next, "a", "b")
			h.devices["/dev/a"][at]++
		},
		"text beyond the area": func(h *host) {
			writeHeader(h.devices["/dev/a"], span{areaStart, areaSize}, slot{Offset: sector, Size: 1 << 40})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, h *host) {
				h.metadata("vg")
				spoil(h)
				assert.Empty(t, h.version("vg"))
				runs := h.runs
				assert.Greater(t, runs, 1, "LVM was not asked again")

				assert.ErrorIs(t, h.readError("vg"), ErrUnusual)
				assert.Equal(t, map[string]Version{"vg": ""}, h.versions())
				assert.Equal(t, runs, h.runs, "a lasting fault runs pvs in a loop")

				time.Sleep(faultyBindingLife)
				assert.Empty(t, h.version("vg"))
				assert.Equal(t, runs+1, h.runs)
			})
		})
	}
}

func TestIgnoredAndSecondAreas(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		first := span{areaStart, areaSize}
		second := span{1 << 20, areaSize / 2}
		text := vgText("vg", 2, "ab")
		h.commit(text, "a")
		writeHeader(h.devices["/dev/b"], first, slot{Offset: sector, Size: 1, Flags: flagIgnored})
		assert.EqualValues(t, areaSize, h.metadata("vg").VG.MetadataArea)

		h.devices["/dev/b"] = append(h.devices["/dev/b"], make([]byte, 1<<20)...)
		writeLabel(h.devices["/dev/b"], "b", first, second)
		writeArea(h.devices["/dev/b"], second, sector, text)
		assert.EqualValues(t, areaSize/2, h.metadata("vg").VG.MetadataArea)

		writeArea(h.devices["/dev/b"], second, sector, vgText("vg", 1, "ab"))
		assert.Empty(t, h.version("vg"))
	})
}

func TestUnusualVGHasAVersionButNoMetadata(t *testing.T) {
	const segment = "start_extent = 1\nextent_count = 1\ntype = \"striped\"\nstripe_count = 1\nstripes = [\"pv0\", 2]\n"
	for name, edit := range map[string][]string{
		"dlm":                {`"sanlock"`, `"dlm"`},
		"no lock manager":    {`lock_type = "sanlock"`, ""},
		"system ID":          {"seqno", "system_id = \"other\"\nseqno"},
		"exported":           {`"RESIZEABLE"`, `"EXPORTED"`},
		"unknown VG field":   {"seqno", "future = 1\nseqno"},
		"unknown PV field":   {"pe_start", "future = 1\npe_start"},
		"unknown LV field":   {"segment_count", "future = 1\nsegment_count"},
		"unknown LV flag":    {`"VISIBLE"`, `"VISIBLE", "FUTURE"`},
		"unknown section":    {"logical_volumes", "historical_logical_volumes"},
		"pvmove":             {`"VISIBLE"`, `"VISIBLE", "LOCKED"`},
		"hidden volume":      {`, "VISIBLE"`, ""},
		"thin":               {`"striped"`, `"thin"`},
		"flag in a type":     {`"striped"`, `"striped+FUTURE"`},
		"stripes":            {"stripe_count = 1", "stripe_count = 2"},
		"gap":                {"start_extent = 0", "start_extent = 1"},
		"unknown PV":         {`"pv0", 1`, `"pv7", 1`},
		"too many extents":   {"extent_count = 1", "extent_count = 201"},
		"volume twice":       {"logical_volumes {", "logical_volumes {" + lvText("one", 5)},
		"mergeable segments": {"segment_count = 1", "segment_count = 2", "]\n}\n}", "]\n}\nsegment2 {\n" + segment + "}\n}"},
	} {
		t.Run(name, func(t *testing.T) {
			onHost(t, func(t *testing.T, h *host) {
				h.commit(strings.NewReplacer(edit...).Replace(vgText("vg", 2, "ab", lvText("one", 1))), "a", "b")
				assert.NotEmpty(t, h.version("vg"))
				assert.ErrorIs(t, h.readError("vg"), ErrUnusual)
				assert.Len(t, h.readsOf(func() { assert.ErrorIs(t, h.readError("vg"), ErrUnusual) }), 2)
				assert.Equal(t, 1, h.runs)
			})
		})
	}
}

func TestDataFileOfASimulatedSANNeedsNoBinding(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.version("vg")
		require.NoError(t, os.Mkdir(filepath.Join(h.Root, "dev"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(h.Root, "dev/hint"), nil, 0o600))
		h.commit(vgText("vg", 2, "abc", strings.Replace(lvText("one", 0), "pv0", "pv2", 1)), "a", "b")
		m := h.metadata("vg")
		assert.Equal(t, "/dev/hint(0)", m.Volumes[0].Segments[0].Devices)
		assert.Equal(t, 2, m.VG.PVs)
		assert.Equal(t, 1, h.runs)
	})
}

func TestHangingReadIsAnError(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.broken["/dev/b"] = directio.ErrStalled
		_, err := h.Version(t.Context(), "vg")
		assert.ErrorIs(t, err, directio.ErrStalled)
		_, err = h.Versions(t.Context())
		assert.ErrorIs(t, err, directio.ErrStalled)
		assert.NotErrorIs(t, h.readError("vg"), ErrUnusual)
		assert.Equal(t, 1, h.runs, "pvs would hang too")
	})
}

func TestReadEndsWithItsContext(t *testing.T) {
	onHost(t, func(t *testing.T, h *host) {
		h.owner = 2
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := h.Read(ctx, "vg")
		assert.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
