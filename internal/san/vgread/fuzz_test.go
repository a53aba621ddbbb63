package vgread

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/limit/limittest"
	"virtlvm/internal/san/lvm"
)

// The label and the header get a valid checksum, which no mutation would find.

func FuzzLabel(f *testing.F) {
	seed := make([]byte, headLength)
	writeLabel(seed, "a", span{areaStart, areaSize}, span{1 << 30, areaSize})
	f.Add(seed[sector:][:sector])
	f.Fuzz(func(t *testing.T, label []byte) {
		device := make([]byte, headLength)
		copy(device[sector:], label)
		binary.LittleEndian.PutUint32(device[sector+16:], lvm.Checksum(device[sector+20:2*sector]))
		_, areas, err := parseLabel(device)
		if err != nil {
			return
		}
		require.LessOrEqual(t, len(areas), maxAreas)
		for _, a := range areas {
			require.LessOrEqual(t, max(a.Offset, a.Size), uint64(maxOffset))
		}
	})
}

func FuzzHeader(f *testing.F) {
	place := span{areaStart, areaSize}
	seed := make([]byte, areaStart+areaSize)
	writeArea(seed, place, areaSize-sector, vgText("vg", 1, "ab"))
	f.Add(seed[areaStart:][:sector])
	f.Fuzz(func(t *testing.T, data []byte) {
		header := make([]byte, sector)
		copy(header, data)
		binary.LittleEndian.PutUint32(header, lvm.Checksum(header[4:]))
		text, err := parseHeader(header, place)
		if err != nil {
			return
		}
		require.Less(t, text.Offset, place.Size)
		require.LessOrEqual(t, text.Size, place.Size-sector)
	})
}

func FuzzText(f *testing.F) {
	f.Add(vgText("vg", 1, "ab", lvText("one", 1), lvText("two", 2)))
	f.Fuzz(func(t *testing.T, raw string) {
		limittest.Linear(t, len(raw), func() {
			outline, err := parseOutline(raw)
			if err != nil {
				return
			}
			m, err := (&text{vg: "vg", raw: raw, outline: outline}).parse()
			if err != nil {
				return
			}
			used := m.VG.Size - m.VG.Free
			for _, volume := range m.Volumes {
				require.Positive(t, volume.Size)
				used -= volume.Size
			}
			require.GreaterOrEqual(t, min(used, m.VG.Free), int64(0))
		})
	})
}
