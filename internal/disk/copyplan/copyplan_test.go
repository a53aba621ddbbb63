package copyplan

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// The sizes are tested with each command; see package copytest.
func TestChooseSelectsTheMethod(t *testing.T) {
	image := func(header storage.Header) Source {
		return Source{Volume: storage.Volume{Image: storage.Layer{Image: api.Image{Format: storage.Qcow2}, Header: header}}}
	}
	plain := image(storage.Header{})
	withOptions := image(storage.Header{Options: []string{storage.OptionSubclusters}})
	withSnapshots := image(storage.Header{Snapshots: 1})
	file := withSnapshots
	file.File = hostfile.File{Path: "/a.qcow2"}
	overlay := plain
	overlay.Backing = []storage.Layer{{Image: api.Image{Format: storage.Raw}, Volume: "vg/base"}}
	running := plain
	running.UUID = "guest"

	for name, c := range map[string]struct {
		src    Source
		want   Wanted
		method Method
	}{
		"nothing is asked":           {plain, Wanted{}, Bytes},
		"another format":             {plain, Wanted{Format: storage.Raw}, Convert},
		"compact":                    {plain, Wanted{Compact: true}, Convert},
		"compact would drop options": {withOptions, Wanted{Compact: true}, Bytes},
		"compact with the options":   {withOptions, Wanted{Compact: true, KeepOptions: true}, Convert},
		"thin volume with snapshots": {withSnapshots, Wanted{Compact: true, Thin: true}, UsedClusters},
		"thin file with snapshots":   {file, Wanted{Compact: true, Thin: true}, Bytes},
		"the chain stays":            {overlay, Wanted{Compact: true}, Bytes},
		"the chain is merged":        {overlay, Wanted{Flatten: true}, Flatten},
		"linked":                     {plain, Wanted{Linked: true}, Overlay},
		"running":                    {running, Wanted{}, Mirror},
	} {
		chosen, err := Choose(c.src, c.want)
		require.NoError(t, err, name)
		assert.Equal(t, c.method, chosen.Method, name)
	}

	_, err := Choose(withSnapshots, Wanted{Format: storage.Raw})
	assert.ErrorContains(t, err, "changing its format would drop them")
}

func TestKeySpaceCoversTheHeader(t *testing.T) {
	for length, want := range map[int64]int64{0: 0, 2068480: 3 << 20, 16 << 20: 17 << 20, math.MaxInt64: MaxSize/4 + 1<<20} {
		assert.Equal(t, want, KeySpace(storage.Layer{Header: storage.Header{Keys: storage.Range{Length: length}}}), length)
	}
}
