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

// JobRig runs vm1 on kvm-a with the chain top, mid, base, and simulates jobs by rewriting its status file.
type JobRig struct {
	*testing.T
	Cluster   *Cluster
	A, B      *Host
	Cancelled atomic.Int32
	Failures  atomic.Int32 // number of cancellations that libvirt refuses
}

// The elements of a status file for a commit of mid into base, and for a backup to the volume other.
const (
	CommitJobXML = "<blockjobs active='yes'><blockjob type='commit'><disk dst='vda'/><base node='base'/><top node='mid'/>" +
		"<topparent node='top'/></blockjob></blockjobs>"
	BackupJobXML = "<backups><domainbackup><disks><disk name='vda' type='block'><target dev='/dev/vg_san/other'/></disk></disks>" +
		"</domainbackup></backups>"
)

// WithJobRig runs a subtest on a new JobRig, in simulated time.
func WithJobRig(t *testing.T, name string, test func(*JobRig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := New(t, "kvm-a", "kvm-b")
			r := &JobRig{T: t, Cluster: c, A: c.Hosts["kvm-a"], B: c.Hosts["kvm-b"]}
			r.A.AbortJob.Set(func(context.Context, string) error { return r.cancel() })
			r.A.AbortBlockJob.Set(func(_ context.Context, uuid, target string) error {
				assert.Equal(t, UUID(1)+" vda", uuid+" "+target)
				return r.cancel()
			})
			AddVolumes(t, c, "top", "mid", "base", "other")
			MakeOverlay(t, c, "top", "/dev/vg_san/mid", "qcow2")
			MakeOverlay(t, c, "mid", "/dev/vg_san/base", "raw")
			MakeOverlay(t, c, "other", "/dev/vg_san/base", "raw")
			r.TagOverlay("top", "mid")
			r.TagOverlay("mid", "base")
			Define(t, r.A, "vm1", 1, Disk{Path: "top", Format: "qcow2"})
			require.NoError(t, r.A.Virt.Start(ctx, "vm1"))
			r.RunJobs("", "")
			test(r)
		})
	})
}

func (r *JobRig) cancel() error {
	if r.Failures.Add(-1) >= 0 {
		return errors.New("libvirt is busy")
	}
	r.Cancelled.Add(1)
	r.WriteStatus("", "")
	return nil
}

// ChainXML returns the source and the backing stores of a disk on volumes of vg_san, top first.
func ChainXML(names ...string) string {
	xml := "<source dev='/dev/vg_san/" + names[0] + "'><privateData><nodenames><nodename name='" + names[0] +
		"'/></nodenames></privateData></source>"
	if len(names) == 1 {
		return xml + "<backingStore/>"
	}
	return xml + "<backingStore type='block'>" + ChainXML(names[1:]...) + "</backingStore>"
}

// RewriteStatus replaces the content of vm1's status file.
func RewriteStatus(t *testing.T, h *Host, content string) {
	path := filepath.Join(h.Virt.RunDir(), "vm1.xml")
	old, err := os.ReadFile(path)
	require.NoError(t, err)
	_, root, _ := strings.Cut(string(old), "<domstatus")
	root, _, _ = strings.Cut(root, ">")
	require.NoError(t, os.WriteFile(path+".new", []byte("<domstatus"+root+">"+content+"</domstatus>"), 0o600))
	require.NoError(t, os.Rename(path+".new", path))
}

// VM1With returns a definition of vm1 with the given elements.
func VM1With(content string) string {
	return "<domain type='qemu'><name>vm1</name><uuid>" + UUID(1) + "</uuid>" + content + "</domain>"
}

// Reconcile runs the passes that a change triggers, but no periodic one. It requires a synctest bubble.
func Reconcile(h *Host) {
	h.Engine().Kick()
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

// WriteStatus gives the status file of vm1 the elements of jobs and of a mirror.
func (r *JobRig) WriteStatus(jobs, mirror string) {
	RewriteStatus(r.T, r.A, jobs+VM1With("<devices><disk type='block'>"+ChainXML("top", "mid",
		"base")+"<target dev='vda'/>"+mirror+"</disk></devices>"))
}

// RunJobs is WriteStatus, followed by Reconcile.
func (r *JobRig) RunJobs(jobs, mirror string) {
	r.WriteStatus(jobs, mirror)
	Reconcile(r.A)
}

// LVChange runs lvchange on a host.
func (r *JobRig) LVChange(h *Host, args ...string) {
	out, err := h.Run(append([]string{"lvchange"}, args...)...)
	require.NoError(r, err, out)
}

// TagOverlay tags a volume as an overlay of another one.
func (r *JobRig) TagOverlay(lv, backing string) {
	v, err := r.A.Engine().Lookup(ctx, "vg_san/"+backing)
	require.NoError(r, err)
	r.LVChange(r.A, "--addtag", model.TagBacking+v.ID.LV, "vg_san/"+lv)
}

// Allowed checks the modes of top, mid, base and other, and that nothing was cancelled.
func (r *JobRig) Allowed(modes string) {
	r.Helper()
	assert.Equal(r, modes, strings.Join([]string{r.A.Mode("top"), r.A.Mode("mid"), r.A.Mode("base"), r.A.Mode("other")}, " "))
	assert.Zero(r, r.Cancelled.Load())
	assert.Empty(r, r.A.Engine().Status(ctx).Problems)
}
