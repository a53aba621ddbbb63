package move

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// The percentage starts again only in a new phase, so each copy needs its own, also as a step of another command.
func TestImagesAndMirrorsHaveTheirOwnPhases(t *testing.T) {
	suite.Ordinary(t)
	for name, deleteSource := range map[string]bool{"alone": false, "as a step": true} {
		t.Run(name, func(t *testing.T) {
			m := &mirrors{limits: map[string]int64{}}
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				populate(s)
				release := make(chan struct{})
				jobs := s.Jobs["kvm-a"]
				run := jobs.Run
				jobs.Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
					<-release
					return run(ctx, argv, stdout, stderr)
				}
				args := api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Backing: true, DeleteSource: deleteSource}
				commands := s.A.Node().Commands()
				move, err := commands.Request(ctx, command.NewRequest(api.KindGuestMove, "", args), "operator uid 0")
				require.NoError(t, err)
				settledPhase := func() string {
					time.Sleep(time.Minute)
					current, err := commands.View(ctx, move.ID, false)
					require.NoError(t, err)
					require.NotNil(t, current.Progress)
					return current.Progress.Phase
				}

				ofImages := settledPhase()
				close(release)
				ofMirrors := settledPhase()
				assert.NotEqual(t, ofImages, ofMirrors)
				assert.Contains(t, ofMirrors, "mirroring")
			}, m.adapt)
		})
	}
}
