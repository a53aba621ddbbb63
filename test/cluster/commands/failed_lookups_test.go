package commands

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// Each listing of the volumes fails in turn. A command that reports failure has had no effect, and names and deactivates
// what it has left.
func TestALookFails(t *testing.T) {
	suite.Sweep(t)
	old := func(r *rig.Rig) { r.AddVolume("vg_two", "old", rig.Size) }
	for name, tt := range map[string]struct {
		kind   string
		args   any
		before func(*rig.Rig)
		// what is made, or as it was where it is not done
		made   string
		undone func(*rig.Rig) bool
	}{
		"create":   {api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/new", Size: rig.Size}, nil, "vg_two/new", nil},
		"copy":     {api.KindVolumeCopy, rig.CopyArgs, nil, "vg_two/copy", nil},
		"snapshot": {api.KindVolumeSnapshot, rig.SnapshotArgs, nil, "vg_two/snap", nil},
		"move":     {api.KindVolumeMove, rig.MoveArgs, nil, "vg_two/vm1", nil},
		"resize": {api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/vm1", Size: 2 * rig.Size}, nil, "", func(r *rig.Rig) bool {
			return r.Size("vg_san/vm1") == rig.Size
		}},
		"delete": {api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_two/old"}, old, "", func(r *rig.Rig) bool { return r.Exists("vg_two/old") }},
	} {
		for how, stderr := range map[string]string{
			"unseen": "  Volume group \"%[1]s\" not found\n  Cannot process volume group %[1]s\n",
			"locked": "  VG %s lock failed: error -221\n",
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				for nth, hit := 1, true; hit; nth++ {
					if suite.Sampled() && nth%4 != 1 {
						continue
					}
					r := rig.New(t)
					if tt.before != nil {
						tt.before(r)
					}
					w := r.MustAsk(r.A, tt.kind, tt.args)
					for _, vg := range []string{"vg_san", "vg_two"} {
						cluster.AddFault(t, r.Cluster, san.Fault{
							Kind: san.FaultExit, Host: "kvm-a", Tool: san.ToolListing, Match: vg, Nth: nth, Stderr: fmt.Sprintf(stderr, vg),
						})
					}
					w.Tick = r.CatchUp
					v := w.End()
					hit = faultHit(r)
					if v.Outcome == command.NotDone && tt.undone != nil {
						assert.True(t, tt.undone(r), "look %d: it is done: %s", nth, v.Reason)
					}
					if v.Outcome == command.NotDone && tt.made != "" && r.Exists(tt.made) {
						assert.Equal(t, "off", r.State(r.A, tt.made), "look %d: %s", nth, v.Reason)
						assert.Contains(t, v.Reason, tt.made+" remains", "look %d", nth)
					}
					r.Released(r.A)
				}
			})
		}
	}
}

// faultHit clears the faults, and reports whether one has hit.
func faultHit(r *rig.Rig) (hit bool) {
	r.T.Helper()
	all, err := r.Cluster.SAN.Faults()
	require.NoError(r.T, err)
	for _, f := range all {
		hit = hit || f.Hit > 0
	}
	require.NoError(r.T, r.Cluster.SAN.ClearFaults())
	return hit
}
