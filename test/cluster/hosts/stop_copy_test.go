package hosts

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestAStartCanFollowTheStopThatEndedACopy(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.SubmitOn(f.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "web1", ToVG: "vg_two"})
		time.Sleep(10 * time.Minute) // an old command is polled rarely
		require.True(t, f.Exists("vg_two/web1"))

		f.Must(api.KindGuestStop, api.StopArgs{Guest: "web1", Force: true})

		assert.Empty(t, f.Submit("kvm-a", api.KindGuestStart, api.StartArgs{Guest: "web1", On: "kvm-a"}).Error)
		assert.False(t, f.Exists("vg_two/web1"))
	}, func(_ *cluster.Host, d *deps.Deps) { d.Virt = endlessCopies{d.Virt} })
}

func TestAStopSucceedsBesideACopyThatDoesNotEnd(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		jobs := f.Jobs["kvm-a"]
		run := jobs.Run
		mayEnd := make(chan struct{})
		defer close(mayEnd)
		jobs.Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
			if argv[0] != "virtlvmd" {
				return run(ctx, argv, stdout, stderr)
			}
			<-mayEnd
			return 143
		}
		f.SubmitOn(f.A, api.KindBackupCreate, api.BackupCreateArgs{Guest: "db", Dir: f.Dir})
		time.Sleep(10 * time.Second)

		began := time.Now()
		f.Must(api.KindGuestStop, api.StopArgs{Guest: "db", Force: true})

		assert.Less(t, time.Since(began), 15*time.Second) // of simulated time
		open, err := f.A.Node().Commands().List(ctx, api.CommandFilter{Limit: 9, States: []string{api.StateOpen}, Submitted: true})
		require.NoError(t, err)
		assert.Len(t, open, 1)
	})
}
