package record

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// oneLUN is an Engine that locates each volume at the start of /lun.
type oneLUN struct {
	Engine
	volumes  []model.Volume
	listings int
}

func (e *oneLUN) Segments(context.Context, string) (map[string][]lvm.Extent, error) {
	e.listings++
	all := map[string][]lvm.Extent{}
	for _, v := range e.volumes {
		all[v.LV] = []lvm.Extent{{Device: "/lun", Length: 16 * block}}
	}
	return all, nil
}

func TestSearchByNameListsAVGOnce(t *testing.T) {
	root := t.TempDir()
	stored := newMemory()
	require.NoError(t, stored.save(t, "content"))
	require.NoError(t, os.WriteFile(root+"/lun", stored.data, 0o600))
	engine := &oneLUN{}
	for _, name := range []string{"a", "b", "c"} {
		engine.volumes = append(engine.volumes, model.Volume{ID: testVolume.ID, VG: "vg", LV: name, Tags: []string{model.TagRecord + name}})
	}

	found, err := Store{Engine: engine, Root: root}.named(t.Context(), engine.volumes, "vm1")
	require.NoError(t, err)
	assert.Len(t, found, 3)
	assert.Equal(t, 1, engine.listings)
}
