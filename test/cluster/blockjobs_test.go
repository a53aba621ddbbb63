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

func (r *jobRig) startSharer(h *Host) {
	define(r.T, h, "vm2", 2, Disk{Path: "other", Format: "qcow2"})
	require.NoError(r, h.Virt.Start(ctx, "vm2"))
}

// alarmed checks that the job was cancelled and that only its alarm remains.
func (r *jobRig) alarmed(reason string) {
	r.Helper()
	assert.EqualValues(r, 1, r.cancelled.Load())
	assert.Equal(r, "sh", r.a.Mode("base"))
	s := r.a.Engine().Status(ctx)
	assert.Empty(r, s.Pending)
	require.Len(r, s.Problems, 1)
	assert.Regexp(r, "^ALARM: .*"+reason+".*the job was cancelled", s.Problems[0])
}

func TestJobTargetIsExclusive(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct{ jobs, mirror, modes string }{
		"commit":        {commitJob, "", "ex sh ex un"},
		"active commit": {"", "<mirror type='block' job='active-commit'>" + jobChain("mid", "base") + "</mirror>", "ex ex sh un"},
		"shallow copy":  {"", "<mirror type='block' job='copy'>" + jobChain("other", "mid", "base") + "</mirror>", "ex sh sh ex"},
		"backup":        {backupJob, "", "ex sh sh ex"},
	} {
		withJobRig(t, name, func(r *jobRig) {
			r.run(c.jobs, c.mirror)
			r.allowed(c.modes)
			r.a.StopDaemon()
			r.a.StartDaemon()
			reconcile(r.a)
			r.allowed(c.modes)
			r.run("<job type='none' async='backup'/>", "")
			r.run("", "")
			r.allowed("ex sh sh un")
		})
	}
	for name, guest := range map[string]string{"command for the guest": UUID(1), "command without guest": ""} {
		withJobRig(t, name, func(r *jobRig) {
			_, err := r.a.Engine().Acquire(ctx, activation.Work{Key: "k", Guest: guest}, "vg_san/other", model.RoleMirror)
			require.NoError(r, err)
			r.run(backupJob, "")
			r.allowed("ex sh sh ex")
			r.write("", "")
			require.NoError(r, r.a.Engine().ReleaseHolds(ctx, "k"))
			r.allowed("ex sh sh un")
		})
	}
	withJobRig(t, "activated by an operator", func(r *jobRig) {
		_, err := r.a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/other"}, "root")
		require.NoError(r, err)
		r.run(backupJob, "")
		r.allowed("ex sh sh ex")
		r.run("", "")
		r.allowed("ex sh sh ex")

		r.run("", "<mirror type='block' job='copy'>"+jobChain("other")+"</mirror>")
		rewriteStatus(r.T, r.a, vm1With("<devices><disk type='block'>"+jobChain("other")+"</disk></devices>"))
		reconcile(r.a)
		assert.Empty(r, r.a.Engine().HoldsBy(model.OwnerOperator), "the pivot hands the volume over")
		assert.Equal(r, "ex", r.a.Mode("other"))
	})
}

func TestUnsafeJobIsCancelled(t *testing.T) {
	suite.Ordinary(t)
	for reason, prepare := range map[string]func(*jobRig){
		"shared by kvm-b":                      func(r *jobRig) { r.startSharer(r.b) },
		"by guest vm2":                         func(r *jobRig) { r.startSharer(r.a) },
		"guest vm2, which is defined on kvm-b": func(r *jobRig) { define(r.T, r.b, "vm2", 2, Disk{Path: "other", Format: "qcow2"}) },
		"tagged virtlvm.shared":                func(r *jobRig) { r.lvchange(r.a, "--addtag", model.TagShared, "vg_san/base") },
		"base is also the backing image ":      func(r *jobRig) { r.tagOverlay("other", "base") },
		"mid is also the backing image ":       func(r *jobRig) { r.tagOverlay("other", "mid") },
	} {
		withJobRig(t, reason, func(r *jobRig) {
			prepare(r)
			r.run(commitJob, "")
			r.alarmed(reason)
		})
	}
	withJobRig(t, "second disk", func(r *jobRig) {
		r.run(commitJob, "</disk><disk type='block'><source dev='/dev/vg_san/base'/><readonly/><target dev='vdb'/>")
		r.alarmed("disk vdb of the same guest")
	})
	withJobRig(t, "backup, retry and expiry", func(r *jobRig) {
		r.lvchange(r.b, "-asy", "vg_san/other")
		r.lvchange(r.a, "-asy", "vg_san/other")
		r.failures.Store(1)
		r.run(backupJob, "")
		r.alarmed("backup job .* shared by kvm-b")
		assert.Len(r, aborts(r.T, r.a), 2)
		r.c.Advance(25 * time.Hour)
		reconcile(r.a)
		assert.Empty(r, r.a.Engine().Status(ctx).Problems)
	})
}
