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

	"virtlvm/internal/base/model"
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

// allowed checks the modes of top, mid, base and other, and that nothing was cancelled.
func (r *jobRig) allowed(modes string) {
	r.Helper()
	assert.Equal(r, modes, strings.Join([]string{r.a.Mode("top"), r.a.Mode("mid"), r.a.Mode("base"), r.a.Mode("other")}, " "))
	assert.Zero(r, r.cancelled.Load())
	assert.Empty(r, r.a.Engine().Status(ctx).Problems)
}
