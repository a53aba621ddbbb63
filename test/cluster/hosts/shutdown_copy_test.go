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
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// endlessCopies is a libvirt whose block copies never catch up.
type endlessCopies struct{ deps.Virt }

func (endlessCopies) Pivot(context.Context, string, string) error {
	return api.NewError(api.KindInternal, "the copy is not ready")
}

func (v endlessCopies) BlockJob(ctx context.Context, uuid, target string) (rpc.BlockJob, error) {
	blockJob, err := v.Virt.BlockJob(ctx, uuid, target)
	blockJob.Done = 0
	return blockJob, err
}

func TestAShutdownCancelsTheCopiesThatKeepGuestsFromMigrating(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		jobs := f.Jobs["kvm-a"]
		run := jobs.Run
		jobs.Run = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
			if argv[0] != "virtlvmd" {
				return run(ctx, argv, stdout, stderr)
			}
			<-ctx.Done()
			return 143
		}
		t.Cleanup(func() { jobs.LoseAll("the test has ended") })
		f.SubmitOn(f.A, api.KindBackupCreate, api.BackupCreateArgs{Guest: "db", Dir: f.Dir})
		f.SubmitOn(f.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "web1", ToVG: "vg_two"})
		f.SubmitOn(f.A, api.KindVolumeSnapshot, api.SnapshotArgs{Volume: "vg_san/web2", To: "vg_san/copy"})
		time.Sleep(10 * time.Second)
		requireCopies := func(why string) {
			open, err := f.A.Node().Commands().List(ctx, api.CommandFilter{Limit: 9, States: []string{api.StateOpen}, Submitted: true})
			require.NoError(t, err)
			require.Len(t, open, 3, why)
			for _, c := range open {
				require.Empty(t, c.Cancelled, why)
			}
		}

		shutdown := api.DrainArgs{Host: "kvm-a", Shutdown: true}
		require.NotEmpty(t, f.Submit("kvm-a", api.KindHostDrain, shutdown).Error)
		requireCopies("the host is not shutting down")
		for _, h := range f.Hosts {
			h.GoingDown.Store(true)
		}
		require.NotEmpty(t, f.Submit("kvm-a", api.KindHostDrain, shutdown).Error)
		requireCopies("no host takes the guests")
		f.Hosts[1].GoingDown.Store(false)
		require.NotEmpty(t, f.Submit("kvm-a", api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}).Error)
		requireCopies("it is an ordinary drain")

		c := f.Submit("kvm-a", api.KindHostDrain, shutdown)
		require.Empty(t, c.Error)
		for _, cancelled := range []string{`backup.create\) of guest db`, `guest.move\) of guest web1`, `volume.snapshot\) of guest web2`} {
			assert.Regexp(t, `cancelled command \d+ \(`+cancelled, c.Outcome)
		}
		assert.Len(t, f.GuestsOn(f.Hosts[1]), len(f.Policies))
		assert.Equal(t, "ex", f.State(f.Hosts[1], "vg_san/web1"))
		assert.False(t, f.Exists("vg_two/web1"))
		assert.False(t, f.Exists("vg_san/copy"))
	}, func(_ *cluster.Host, d *deps.Deps) { d.Virt = endlessCopies{d.Virt} })
}
