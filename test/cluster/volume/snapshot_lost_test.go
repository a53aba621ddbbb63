package volume

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The executor is up, so only its own report can show that it will not run the command.
func TestDisownedSnapshotCommandIsJudgedByTheRecord(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindSnapshotCreate: api.SnapshotCreateArgs{Guest: "vm1", Name: "second"},
		api.KindSnapshotRevert: api.GuestSnapshotArgs{Guest: "vm1", Name: "first"},
		api.KindSnapshotDelete: api.GuestSnapshotArgs{Guest: "vm1", Name: "first"},
	} {
		t.Run(kind, func(t *testing.T) {
			r := rig.New(t)
			r.Images = &rig.RealImages{Rig: r, Driver: "raw"}
			r.Submitted(r.A, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: "vm1", Name: "first"})
			w := r.MustAsk(r.A, kind, args)
			judge := func(disowned bool) command.Outcome {
				cmd := w.Command
				cmd.Disowned = disowned
				verdict, err := r.Kind(r.B, kind).Investigate(ctx, cmd)
				require.NoError(t, err)
				return verdict.Outcome
			}
			assert.Equal(t, command.NotYet, judge(false))
			assert.Equal(t, command.NotDone, judge(true))

			w.EndsAs(command.Done)
			assert.Equal(t, command.Done, judge(true))
		})
	}
}
