package locking

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

func startSharer(r *cluster.JobRig, h *cluster.Host) {
	cluster.Define(r.T, h, "vm2", 2, cluster.Disk{Path: "other", Format: "qcow2"})
	require.NoError(r, h.Virt.Start(ctx, "vm2"))
}

// alarmed checks that the job was cancelled and that only its alarm remains.
func alarmed(r *cluster.JobRig, reason string) {
	r.Helper()
	assert.EqualValues(r, 1, r.Cancelled.Load())
	assert.Equal(r, "sh", r.A.Mode("base"))
	s := r.A.Engine().Status(ctx)
	assert.Empty(r, s.Pending)
	require.Len(r, s.Problems, 1)
	assert.Regexp(r, "^ALARM: .*"+reason+".*the job was cancelled", s.Problems[0])
}

func TestJobTargetIsExclusive(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct{ jobs, mirror, modes string }{
		"commit":        {cluster.CommitJobXML, "", "ex sh ex un"},
		"active commit": {"", "<mirror type='block' job='active-commit'>" + cluster.ChainXML("mid", "base") + "</mirror>", "ex ex sh un"},
		"shallow copy":  {"", "<mirror type='block' job='copy'>" + cluster.ChainXML("other", "mid", "base") + "</mirror>", "ex sh sh ex"},
		"backup":        {cluster.BackupJobXML, "", "ex sh sh ex"},
	} {
		cluster.WithJobRig(t, name, func(r *cluster.JobRig) {
			r.RunJobs(c.jobs, c.mirror)
			r.Allowed(c.modes)
			r.A.StopDaemon()
			r.A.StartDaemon()
			cluster.Reconcile(r.A)
			r.Allowed(c.modes)
			r.RunJobs("<job type='none' async='backup'/>", "")
			r.RunJobs("", "")
			r.Allowed("ex sh sh un")
		})
	}
	for name, guest := range map[string]string{"command for the guest": cluster.UUID(1), "command without guest": ""} {
		cluster.WithJobRig(t, name, func(r *cluster.JobRig) {
			_, err := r.A.Engine().Acquire(ctx, activation.Owner{Key: "k", Guest: guest}, "vg_san/other", model.RoleMirror)
			require.NoError(r, err)
			r.RunJobs(cluster.BackupJobXML, "")
			r.Allowed("ex sh sh ex")
			r.WriteStatus("", "")
			require.NoError(r, r.A.Engine().ReleaseHolds(ctx, "k"))
			r.Allowed("ex sh sh un")
		})
	}
	cluster.WithJobRig(t, "activated by an operator", func(r *cluster.JobRig) {
		_, err := r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/other"}, "root")
		require.NoError(r, err)
		r.RunJobs(cluster.BackupJobXML, "")
		r.Allowed("ex sh sh ex")
		r.RunJobs("", "")
		r.Allowed("ex sh sh ex")

		r.RunJobs("", "<mirror type='block' job='copy'>"+cluster.ChainXML("other")+"</mirror>")
		cluster.RewriteStatus(r.T, r.A, cluster.VM1With("<devices><disk type='block'>"+cluster.ChainXML("other")+"</disk></devices>"))
		cluster.Reconcile(r.A)
		assert.Empty(r, r.A.Engine().HoldsBy(model.OwnerOperator), "the pivot hands the volume over")
		assert.Equal(r, "ex", r.A.Mode("other"))
	})
}

func TestUnsafeJobIsCancelled(t *testing.T) {
	suite.Ordinary(t)
	for reason, prepare := range map[string]func(*cluster.JobRig){
		"shared by kvm-b": func(r *cluster.JobRig) { startSharer(r, r.B) },
		"by guest vm2":    func(r *cluster.JobRig) { startSharer(r, r.A) },
		"guest vm2, which is defined on kvm-b": func(r *cluster.JobRig) {
			cluster.Define(r.T, r.B, "vm2", 2, cluster.Disk{Path: "other", Format: "qcow2"})
		},
		"tagged virtlvm.shared":           func(r *cluster.JobRig) { r.LVChange(r.A, "--addtag", model.TagShared, "vg_san/base") },
		"base is also the backing image ": func(r *cluster.JobRig) { r.TagOverlay("other", "base") },
		"mid is also the backing image ":  func(r *cluster.JobRig) { r.TagOverlay("other", "mid") },
	} {
		cluster.WithJobRig(t, reason, func(r *cluster.JobRig) {
			prepare(r)
			r.RunJobs(cluster.CommitJobXML, "")
			alarmed(r, reason)
		})
	}
	cluster.WithJobRig(t, "second disk", func(r *cluster.JobRig) {
		r.RunJobs(cluster.CommitJobXML, "</disk><disk type='block'><source dev='/dev/vg_san/base'/><readonly/><target dev='vdb'/>")
		alarmed(r, "disk vdb of the same guest")
	})
	cluster.WithJobRig(t, "backup, retry and expiry", func(r *cluster.JobRig) {
		r.LVChange(r.B, "-asy", "vg_san/other")
		r.LVChange(r.A, "-asy", "vg_san/other")
		r.Failures.Store(1)
		r.RunJobs(cluster.BackupJobXML, "")
		alarmed(r, "backup job .* shared by kvm-b")
		assert.Len(r, aborts(r.T, r.A), 2)
		r.Cluster.Advance(25 * time.Hour)
		cluster.Reconcile(r.A)
		assert.Empty(r, r.A.Engine().Status(ctx).Problems)
	})
}
