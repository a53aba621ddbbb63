package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/suite"
)

func startSharer(r *JobRig, h *Host) {
	Define(r.T, h, "vm2", 2, Disk{Path: "other", Format: "qcow2"})
	require.NoError(r, h.Virt.Start(ctx, "vm2"))
}

// alarmed checks that the job was cancelled and that only its alarm remains.
func alarmed(r *JobRig, reason string) {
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
		"commit":        {CommitJobXML, "", "ex sh ex un"},
		"active commit": {"", "<mirror type='block' job='active-commit'>" + ChainXML("mid", "base") + "</mirror>", "ex ex sh un"},
		"shallow copy":  {"", "<mirror type='block' job='copy'>" + ChainXML("other", "mid", "base") + "</mirror>", "ex sh sh ex"},
		"backup":        {BackupJobXML, "", "ex sh sh ex"},
	} {
		WithJobRig(t, name, func(r *JobRig) {
			r.RunJobs(c.jobs, c.mirror)
			r.Allowed(c.modes)
			r.A.StopDaemon()
			r.A.StartDaemon()
			Reconcile(r.A)
			r.Allowed(c.modes)
			r.RunJobs("<job type='none' async='backup'/>", "")
			r.RunJobs("", "")
			r.Allowed("ex sh sh un")
		})
	}
	for name, guest := range map[string]string{"command for the guest": UUID(1), "command without guest": ""} {
		WithJobRig(t, name, func(r *JobRig) {
			_, err := r.A.Engine().Acquire(ctx, activation.Work{Key: "k", Guest: guest}, "vg_san/other", model.RoleMirror)
			require.NoError(r, err)
			r.RunJobs(BackupJobXML, "")
			r.Allowed("ex sh sh ex")
			r.WriteStatus("", "")
			require.NoError(r, r.A.Engine().ReleaseHolds(ctx, "k"))
			r.Allowed("ex sh sh un")
		})
	}
	WithJobRig(t, "activated by an operator", func(r *JobRig) {
		_, err := r.A.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/other"}, "root")
		require.NoError(r, err)
		r.RunJobs(BackupJobXML, "")
		r.Allowed("ex sh sh ex")
		r.RunJobs("", "")
		r.Allowed("ex sh sh ex")

		r.RunJobs("", "<mirror type='block' job='copy'>"+ChainXML("other")+"</mirror>")
		RewriteStatus(r.T, r.A, VM1With("<devices><disk type='block'>"+ChainXML("other")+"</disk></devices>"))
		Reconcile(r.A)
		assert.Empty(r, r.A.Engine().HoldsBy(model.OwnerOperator), "the pivot hands the volume over")
		assert.Equal(r, "ex", r.A.Mode("other"))
	})
}

func TestUnsafeJobIsCancelled(t *testing.T) {
	suite.Ordinary(t)
	for reason, prepare := range map[string]func(*JobRig){
		"shared by kvm-b":                      func(r *JobRig) { startSharer(r, r.B) },
		"by guest vm2":                         func(r *JobRig) { startSharer(r, r.A) },
		"guest vm2, which is defined on kvm-b": func(r *JobRig) { Define(r.T, r.B, "vm2", 2, Disk{Path: "other", Format: "qcow2"}) },
		"tagged virtlvm.shared":                func(r *JobRig) { r.LVChange(r.A, "--addtag", model.TagShared, "vg_san/base") },
		"base is also the backing image ":      func(r *JobRig) { r.TagOverlay("other", "base") },
		"mid is also the backing image ":       func(r *JobRig) { r.TagOverlay("other", "mid") },
	} {
		WithJobRig(t, reason, func(r *JobRig) {
			prepare(r)
			r.RunJobs(CommitJobXML, "")
			alarmed(r, reason)
		})
	}
	WithJobRig(t, "second disk", func(r *JobRig) {
		r.RunJobs(CommitJobXML, "</disk><disk type='block'><source dev='/dev/vg_san/base'/><readonly/><target dev='vdb'/>")
		alarmed(r, "disk vdb of the same guest")
	})
	WithJobRig(t, "backup, retry and expiry", func(r *JobRig) {
		r.LVChange(r.B, "-asy", "vg_san/other")
		r.LVChange(r.A, "-asy", "vg_san/other")
		r.Failures.Store(1)
		r.RunJobs(BackupJobXML, "")
		alarmed(r, "backup job .* shared by kvm-b")
		assert.Len(r, aborts(r.T, r.A), 2)
		r.Cluster.Advance(25 * time.Hour)
		Reconcile(r.A)
		assert.Empty(r, r.A.Engine().Status(ctx).Problems)
	})
}
