package move

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// silentJobs reports every job that has ended as failed, without a reason or any output.
type silentJobs struct{ jobrun.Jobs }

func (j silentJobs) Status(ctx context.Context, id string) (job.Report, error) {
	report, err := j.Jobs.Status(ctx, id)
	if report.State == job.Exited {
		return job.Report{State: job.Gone}, err
	}
	return report, err
}

func (silentJobs) Output(string) (stdout, stderr string, err error) { return "", "", nil }

func TestMoveDoesNotCommitAJobThatFailsWithoutAReason(t *testing.T) {
	suite.Ordinary(t)
	for kind, args := range map[string]any{
		api.KindVolumeMove:     rig.MoveArgs,
		api.KindVolumeRelocate: api.RelocateArgs{Volume: "vg_san/vm1", FromVG: "vg_san", ToVG: "vg_two"},
	} {
		t.Run(kind, func(t *testing.T) {
			r := rig.New(t)
			if kind == api.KindVolumeRelocate {
				r.RedefineVM1(cluster.Disk{Path: "vm1", Extra: "<readonly/>"})
			}
			r.Adapt = func(_ *cluster.Host, d *deps.Deps) { d.Jobs = silentJobs{d.Jobs} }

			r.MustAsk(r.A, kind, args).EndsAs(command.NotDone)
			assert.Empty(t, r.Tags("vg_san/vm1"))
			assert.False(t, r.Exists("vg_two/vm1"))
		})
	}
}
