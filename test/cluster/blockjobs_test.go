package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/suite"
)

// jobRig runs vm1 on kvm-a with the chain top, mid, base, and simulates jobs by rewriting its status file.
type jobRig struct {
	*testing.T
	c         *Cluster
	a, b      *Host
	cancelled atomic.Int32
	failures  atomic.Int32 // number of cancellations that libvirt refuses
}

const (
	commitJob = "<blockjobs active='yes'><blockjob type='commit'><disk dst='vda'/><base node='base'/><top node='mid'/><topparent node='top'/></blockjob></blockjobs>"
	backupJob = "<backups><domainbackup><disks><disk name='vda' type='block'><target dev='/dev/vg_san/other'/></disk></disks></domainbackup></backups>"
)

func withJobRig(t *testing.T, name string, test func(*jobRig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := New(t, "kvm-a", "kvm-b")
			r := &jobRig{T: t, c: c, a: c.Hosts["kvm-a"], b: c.Hosts["kvm-b"]}
			r.a.abortJob.Set(func(context.Context, string) error { return r.cancel() })
			r.a.abortBlockJob.Set(func(_ context.Context, uuid, target string) error {
				assert.Equal(t, UUID(1)+" vda", uuid+" "+target)
				return r.cancel()
			})
			lvs(t, c, "top", "mid", "base", "other")
			qcow2(t, c, "top", "/dev/vg_san/mid", "qcow2")
			qcow2(t, c, "mid", "/dev/vg_san/base", "raw")
			qcow2(t, c, "other", "/dev/vg_san/base", "raw")
			r.tagOverlay("top", "mid")
			r.tagOverlay("mid", "base")
			define(t, r.a, "vm1", 1, Disk{Path: "top", Format: "qcow2"})
			require.NoError(t, r.a.Virt.Start(ctx, "vm1"))
			r.run("", "")
			test(r)
		})
	})
}

func (r *jobRig) cancel() error {
	if r.failures.Add(-1) >= 0 {
		return errors.New("libvirt is busy")
	}
	r.cancelled.Add(1)
	r.write("", "")
	return nil
}

func jobChain(names ...string) string {
	xml := "<source dev='/dev/vg_san/" + names[0] + "'><privateData><nodenames><nodename name='" + names[0] + "'/></nodenames></privateData></source>"
	if len(names) == 1 {
		return xml + "<backingStore/>"
	}
	return xml + "<backingStore type='block'>" + jobChain(names[1:]...) + "</backingStore>"
}

// rewriteStatus replaces the content of vm1's status file.
func rewriteStatus(t *testing.T, h *Host, content string) {
	path := filepath.Join(h.Virt.RunDir(), "vm1.xml")
	old, err := os.ReadFile(path)
	require.NoError(t, err)
	_, root, _ := strings.Cut(string(old), "<domstatus")
	root, _, _ = strings.Cut(root, ">")
	require.NoError(t, os.WriteFile(path+".new", []byte("<domstatus"+root+">"+content+"</domstatus>"), 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

func vm1With(content string) string {
	return "<domain type='qemu'><name>vm1</name><uuid>" + UUID(1) + "</uuid>" + content + "</domain>"
}

// reconcile runs the passes that a change triggers, but no periodic one. It requires a synctest bubble.
func reconcile(h *Host) {
	h.Engine().Kick()
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

func (r *jobRig) write(jobs, mirror string) {
	rewriteStatus(r.T, r.a, jobs+vm1With("<devices><disk type='block'>"+jobChain("top", "mid", "base")+"<target dev='vda'/>"+mirror+"</disk></devices>"))
}

func (r *jobRig) run(jobs, mirror string) {
	r.write(jobs, mirror)
	reconcile(r.a)
}

func (r *jobRig) lvchange(h *Host, args ...string) {
	out, err := h.Run(append([]string{"lvchange"}, args...)...)
	require.NoError(r, err, out)
}

func (r *jobRig) tagOverlay(lv, backing string) {
	v, err := r.a.Engine().Lookup(ctx, "vg_san/"+backing)
	require.NoError(r, err)
	r.lvchange(r.a, "--addtag", model.TagBacking+v.ID.LV, "vg_san/"+lv)
}

func (r *jobRig) startSharer(h *Host) {
	define(r.T, h, "vm2", 2, Disk{Path: "other", Format: "qcow2"})
	require.NoError(r, h.Virt.Start(ctx, "vm2"))
}

// allowed checks the modes of top, mid, base and other, and that nothing was cancelled.
func (r *jobRig) allowed(modes string) {
	r.Helper()
	assert.Equal(r, modes, strings.Join([]string{r.a.Mode("top"), r.a.Mode("mid"), r.a.Mode("base"), r.a.Mode("other")}, " "))
	assert.Zero(r, r.cancelled.Load())
	assert.Empty(r, r.a.Engine().Status(ctx).Problems)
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
