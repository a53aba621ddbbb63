package guest

import (
	"crypto/rand"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func recordsOn(h *cluster.Host) record.Store { return record.Store{Engine: h.Engine(), Root: h.Dir} }

func openRecord(h *cluster.Host, key string) (*record.Writer, error) {
	return recordsOn(h).Open(ctx, activation.Owner{Key: key, Guest: cluster.UUID(9)}, cluster.UUID(9), "web 9", "vg_san")
}

func TestRecordLifeCycle(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	_, err := recordsOn(r.B).Find(ctx, "web 9")
	require.ErrorIs(t, err, record.ErrNone)
	wr, err := openRecord(r.A, "first")
	require.NoError(t, err)
	stale, err := openRecord(r.A, "first")
	require.NoError(t, err)
	wr.Sections["large"] = make([]byte, wr.Volume.Size)
	_, _ = rand.Read(wr.Sections["large"])
	require.NoError(t, wr.Save(ctx))
	stale.Sections["large"] = []byte("other sections would be merged")
	require.ErrorContains(t, stale.Save(ctx), "changed since it was opened")
	for h, guest := range map[*cluster.Host]string{r.A: cluster.UUID(9), r.B: "web 9"} {
		_, err = openRecord(h, "second")
		require.ErrorContains(t, err, "another operation on guest web 9")
		found, err := recordsOn(h).Find(ctx, guest)
		require.NoError(t, err)
		assert.True(t, assert.ObjectsAreEqual(wr.Sections, found.Sections))
	}
	require.NoError(t, r.A.Engine().ReleaseHolds(ctx, "first"))

	wr, err = openRecord(r.B, "second")
	require.NoError(t, err)
	for _, exists := range []bool{true, false} {
		require.NoError(t, wr.RemoveIfEmpty(ctx))
		assert.Equal(t, exists, r.Exists(wr.Volume.Name()))
		clear(wr.Sections)
	}
	require.NoError(t, r.B.Engine().ReleaseHolds(ctx, "second"))
	assert.Empty(t, r.B.Engine().Status(ctx).Problems)
}

func TestRecordAndLayersAreProtected(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	wr, err := openRecord(r.A, "k")
	require.NoError(t, err)
	require.NoError(t, r.A.Engine().ReleaseHolds(ctx, "k"))
	r.AddVolume("vg_san", "layer", rig.Size)
	for _, tag := range append(model.FrozenTags(), model.TagLayer+cluster.UUID(9)) {
		r.Tag("vg_san/layer", tag)
	}
	for _, name := range []string{wr.Volume.Name(), "vg_san/layer"} {
		for kind, args := range map[string]any{
			api.KindVolumeDelete:   map[string]any{"volume": name},
			api.KindVolumeErase:    map[string]any{"volume": name},
			api.KindVolumeResize:   map[string]any{"volume": name, "size": 4 * rig.Size},
			api.KindVolumeMove:     api.MoveArgs{Volume: name, ToVG: "vg_two"},
			api.KindVolumeCopy:     api.CopyArgs{Source: "vg_san/vm1", Destination: name, Overwrite: true},
			api.KindVolumeTemplate: api.TemplateArgs{Volume: name, Undo: true},
			api.KindGuestAttach:    api.AttachArgs{Guest: "vm1", Volume: name},
		} {
			r.Rejects(kind, args, "snapshot")
		}
	}

	require.NoError(t, os.WriteFile(r.Data(wr.Volume.Name()), make([]byte, wr.Volume.Size), 0o600))
	_, err = recordsOn(r.B).Find(ctx, "web 9")
	require.ErrorContains(t, err, "has no header")
	_, err = openRecord(r.B, "k")
	require.ErrorContains(t, err, "has no header")
}
