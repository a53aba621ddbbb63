package move

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// rebootedJobs reports that a reboot has ended every job before it wrote its exit record.
type rebootedJobs struct{ jobrun.Jobs }

func (rebootedJobs) Status(context.Context, string) (job.Report, error) {
	return job.Report{State: job.Gone, Why: job.Rebooted}, nil
}

// outlastPatience tries to finish a command whose job a reboot has ended, now and an hour later. It returns the second verdict.
func outlastPatience(r *rig.Rig, w *rig.Work) command.Verdict {
	var verdict command.Verdict
	for _, later := range []time.Duration{0, time.Hour} {
		r.Adapt = func(_ *cluster.Host, d *deps.Deps) {
			now := d.Now
			d.Now = func() time.Time { return now().Add(later) }
			d.Jobs = rebootedJobs{d.Jobs}
		}
		verdict = w.Tries(1)
	}
	return verdict
}

// A guest that is back on the source host with its copies has not kept its old disks.
func TestStorageMigrationDoesNotGiveUpCopiesInUse(t *testing.T) {
	suite.Ordinary(t)
	r, w := unfinishedMove(t, "", nil)
	r.A.PowerCut()
	r.Expire()
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	require.NoError(t, recoverVM1(r.B))

	r.BootA()
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: "/dev/vg_two/vm1"})
	r.Until("the guest runs on the copy", func() bool { return r.A.Virt.Start(ctx, "vm1") == nil })
	r.B.StopDaemon()
	verdict := outlastPatience(r, w)
	require.Equal(t, command.NotYet, verdict.Outcome, verdict.Reason)

	r.B.StartDaemon()
	w.EndsAs(command.Done)
	assert.Equal(t, []string{model.TagSuperseded}, r.Tags("vg_san/vm1"))
}

// Nothing keeps a stopped guest from starting with a copy in a file once virsh has defined it on the destination.
func TestStorageMigrationDoesNotGiveUpFilesThatMayBeNewer(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindGuestMove, api.GuestMoveArgs{Guest: "vm1", ToHost: "kvm-b", ToDir: r.MountedDir(), Disks: []string{"vda"}})
	runMigrationJob(r, w)
	r.A.PowerCut()
	r.Expire()
	require.NoError(t, r.B.Virt.Start(ctx, "vm1"))

	r.BootA()
	r.B.StopDaemon()
	verdict := outlastPatience(r, w)
	assert.Equal(t, command.NotYet, verdict.Outcome, verdict.Reason)
	assert.Contains(t, r.Tags("vg_san/vm1"), model.TagSuperseded)
}
