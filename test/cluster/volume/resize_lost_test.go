package volume

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// judgedWithoutPlan returns the origin's verdict on a command whose executor has failed before it replied.
func judgedWithoutPlan(w *rig.Work) command.Verdict {
	r := w.Rig
	r.T.Helper()
	w.Host.PowerCut()
	r.Expire()
	w.Command.Plan = nil
	verdict, err := r.Kind(r.B, w.Kind).Investigate(ctx, w.Command)
	require.NoError(r.T, err)
	return verdict
}

// The volume has the requested size already, but the image on it is smaller. Only a definition declares its format.
func TestLostResizeOfAnUntaggedImage(t *testing.T) {
	suite.Ordinary(t)
	for name, declared := range map[string]bool{"declared on both hosts": true, "declared only on the executor": false} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/image", Size: rig.Size, Format: "qcow2"})
			r.ChangeLV("--deltag", model.TagFormat+"qcow2", "vg_san/image")
			r.RedefineVM1(cluster.Disk{Path: "image", Format: "qcow2"})
			if !declared {
				r.RemoveDefinition(r.B)
			}

			w := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/image", Size: r.Size("vg_san/image")})
			verdict := judgedWithoutPlan(w)
			assert.Equal(t, command.NotYet, verdict.Outcome, verdict.Reason)
		})
	}
}

// A thin volume stays smaller than its disk, so its size does not show that the resize has failed.
func TestLostResizeOfAThinVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/thin", Size: rig.Size, Thin: true})
	w := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/thin", Size: 64 * rig.Size})
	w.EndsAs(command.Done)
	verdict := judgedWithoutPlan(w)
	assert.Equal(t, command.NotYet, verdict.Outcome, verdict.Reason)
}

func TestLostResizeOfAnUnusedRawVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "raw", rig.Size)
	w := r.MustAsk(r.A, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/raw", Size: 2 * rig.Size})
	w.EndsAs(command.Done)
	verdict := judgedWithoutPlan(w)
	assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
}
