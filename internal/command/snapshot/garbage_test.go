package snapshot

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// oneVolume is an engine with a single volume, which nothing uses.
type oneVolume struct {
	deps.Engine
	volume   model.Volume
	retagErr error
}

func (e oneVolume) Lookup(context.Context, string) (model.Volume, error) { return e.volume, nil }

func (e oneVolume) ManagedVolumes(context.Context) ([]model.Volume, error) {
	return []model.Volume{e.volume}, nil
}

func (e oneVolume) Describe(context.Context, model.Volume, string) storage.Volume {
	return storage.Volume{Volume: e.volume}
}

func (e oneVolume) Retag(context.Context, activation.Owner, model.Volume, []string, []string) error {
	return e.retagErr
}

var errRetag = api.NewError(api.KindBadRequest, "the metadata area is full")

func TestKeptLayerIsReportedOnlyOnceItIsTagged(t *testing.T) {
	for _, test := range []struct {
		note   string
		tags   []string
		parent string
	}{
		{note: "may have been written"},
		{note: "is kept as an unattached volume", tags: []string{model.TagFrozen}},
		{note: "is outdated", tags: []string{model.TagFrozen, model.TagModified}},
		{note: "was not created by virtlvm", tags: []string{model.TagFrozen}, parent: "/dev/vg/base"},
	} {
		t.Run(test.note, func(t *testing.T) {
			guest := &subject{Tree: chain.New("vm", "uuid")}
			layer := chain.Layer{Volume: "vg/data", Parent: test.parent}
			engine := oneVolume{volume: model.Volume{Tags: test.tags}}

			note, err := base{deps.Deps{Engine: engine}}.dispose(t.Context(), guest, layer)
			require.NoError(t, err)
			assert.Contains(t, note, test.note)

			engine.retagErr = errRetag
			note, err = base{deps.Deps{Engine: engine}}.dispose(t.Context(), guest, layer)
			require.ErrorIs(t, err, errRetag)
			assert.Empty(t, note)
		})
	}
}

func TestDroppedDiskIsReportedAsItIsTagged(t *testing.T) {
	guest := &subject{Tree: chain.New("vm", "uuid")}
	guest.Pending = &chain.Pending{Op: chain.Revert, Dropped: map[string]chain.Layer{"vdb": {Volume: "vg/data"}}}
	engine := oneVolume{volume: model.Volume{VG: "vg", LV: "data"}}

	note, err := base{deps.Deps{Engine: engine}}.tagDropped(t.Context(), guest, "vdb")
	require.NoError(t, err)
	assert.Equal(t, "vg/data, which was vdb, is kept as an unattached volume", note)

	engine.retagErr = errRetag
	note, err = base{deps.Deps{Engine: engine}}.tagDropped(t.Context(), guest, "vdb")
	require.ErrorIs(t, err, errRetag)
	assert.Equal(t, "vg/data, which was vdb, is kept", note)
}
