package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/cluster/ports"
	"virtlvm/internal/command/cluster/selftest"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/test/admin"
	"virtlvm/test/cluster/suite"
)

// numberWriter stands in for the boot sector of the self-test's guest, and for the monitor of its thin volume. The guest
// writes whenever it is observed.
type numberWriter struct {
	mu   sync.Mutex
	last map[string]lastWrite // by UUID
	// lose is a number whose write is acknowledged, but not made.
	lose int
}

// lastWrite has the number that a guest has written last, the host of that QEMU, and the count of its writes.
type lastWrite struct {
	number, count int
	host          string
}

// observingVirsh adds suspend, resume and domblkstat to the virsh of a host.
type observingVirsh struct {
	virtOf
	s *adminSim
}

func (v observingVirsh) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	switch {
	case slices.Contains(cmd.Args, "suspend"):
		return run.Result{}, v.h.Virt.Suspend(ctx, cmd.Args[4])
	case slices.Contains(cmd.Args, "resume"):
		time.Sleep(time.Minute) // on a slow host, reconciliation sees the paused guest first
		return run.Result{}, v.h.Virt.Resume(ctx, cmd.Args[4])
	case !slices.Contains(cmd.Args, "domblkstat"):
		return v.virtOf.Run(ctx, cmd)
	}
	h, guest, w := v.h, cmd.Args[4], &v.s.writer
	if host, remote := strings.CutPrefix(cmd.Args[1], "qemu+ssh://"); remote {
		h = v.s.c.Hosts[strings.TrimSuffix(host, "/system")]
	}
	status, err := os.ReadFile(filepath.Join(h.Virt.RunDir(), guest+".xml"))
	if err != nil || h.Daemon() == nil {
		return run.Result{}, fmt.Errorf("guest %s is not running on %s", guest, h.Name)
	}
	dom, err := admin.ParseDomain(string(status))
	require.NoError(v.s.t, err)
	w.mu.Lock()
	last := w.last[dom.UUID]
	if last.host != h.Name {
		last.count = 0
	}
	first := last.number + 1
	w.last[dom.UUID] = lastWrite{number: first + 1, count: last.count + 2, host: h.Name}
	out := fmt.Appendf(nil, "vda wr_req %d\n", last.count+2)
	w.mu.Unlock()

	if first == 1 {
		if _, err := h.Run("lvextend", "-L", "32M", dom.Disks[0].Layers[0].Volume); err != nil {
			return run.Result{}, err
		}
	}
	argv := []string{"qemu-io", "-t", "unsafe"}
	for n := first; n <= first+1; n++ {
		if n != w.lose {
			argv = append(argv, "-c", fmt.Sprintf("write -P %d %d 1", n, 512*int(bits.RotateLeft16(uint16(n), 7))))
		}
	}
	v.s.asQEMU(qemuHost{h, v.s}.layers(guest, "vda"), argv...)
	return run.Result{Stdout: out}, nil
}

// withSelftest runs a test on three hosts, and checks that the self-tests in it have left nothing.
func withSelftest(t *testing.T, adapt func(*Host, *deps.Deps), test func(*adminSim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newAdminSim(t, []string{"kvm-a", "kvm-b", "kvm-c"}, adapt)
		s.a.configureLockDriver("lockd", true)
		test(s)
		state := s.Observe()
		for name := range state.Volumes {
			assert.Contains(t, name, model.RecordLV(model.ClusterRecord))
		}
		for name, h := range state.Hosts {
			assert.Empty(t, h.Defined, name)
			assert.Empty(t, h.Running, name)
		}
		d := s.deps(s.a.Daemon(), s.kill)
		_, err := os.Stat(d.Dirs.Selftest)
		require.ErrorIs(t, err, os.ErrNotExist)
		dirs, err := d.RecentBackupDirs().List()
		require.NoError(t, err)
		assert.Empty(t, dirs)
	})
}

func unchanged(*Host, *deps.Deps) {}

func (s *adminSim) lastSelftest() api.SelftestResult {
	r, err := selftest.Last(s.deps(s.a.Daemon(), s.kill))
	require.NoError(s.t, err)
	return r
}

func TestSelftestMigratesBetweenAllHosts(t *testing.T) {
	suite.Ordinary(t)
	withSelftest(t, unchanged, func(s *adminSim) {
		assert.Empty(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error)
		r := s.lastSelftest()
		assert.True(t, r.Passed)
		var migrations []string
		for _, step := range r.Steps {
			assert.Equal(t, api.CheckPass, step.State, step.Name)
			if pair, ok := strings.CutPrefix(step.Name, "migrate from "); ok {
				migrations = append(migrations, strings.ReplaceAll(pair, "kvm-", ""))
			}
		}
		assert.ElementsMatch(t, []string{"a to b", "a to c", "b to a", "b to c", "c to a", "c to b"}, migrations)
	})
}

func TestSelftestNamesTheCauseOfAFailure(t *testing.T) {
	suite.Ordinary(t)
	blocked := func(_ *Host, d *deps.Deps) {
		d.TestPorts = func(context.Context, []string) ports.Result {
			return ports.Result{Blocked: []ports.Blocked{{Problem: "a closed port", Fix: "open it"}}}
		}
	}
	withSelftest(t, blocked, func(s *adminSim) {
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "a closed port; open it")
		assert.False(t, s.lastSelftest().Passed)
	})
	withSelftest(t, unchanged, func(s *adminSim) {
		s.c.WithoutGate()
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "although the gate was closed")
	})
	withSelftest(t, unchanged, func(s *adminSim) {
		s.writer.lose = 9
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "write 9 of the guest is lost")
	})
}

func TestSelftestEndsAtOnceIfItCannotCreateItsGuest(t *testing.T) {
	suite.Ordinary(t)
	withSelftest(t, unchanged, func(s *adminSim) {
		s.c.Hosts["kvm-b"].StopDaemon()
		defer s.c.Hosts["kvm-b"].StartDaemon()
		assert.Contains(t, s.Submit("kvm-a", api.KindClusterSelftest, api.SelftestArgs{}).Error, "cannot ask kvm-b")
		steps := s.lastSelftest().Steps
		require.Len(t, steps, 2)
		assert.Equal(t, api.CheckPass, steps[1].State, steps[1].Detail)
	})
}

func TestSelftestCleansUpAfterItsHostHasFailed(t *testing.T) {
	suite.Ordinary(t)
	reached := make(chan struct{}, 1)
	signal := func(_ *Host, d *deps.Deps) {
		d.TestPorts = func(ctx context.Context, _ []string) ports.Result {
			reached <- struct{}{}
			<-ctx.Done()
			return ports.Result{}
		}
	}
	withSelftest(t, signal, func(s *adminSim) {
		m := s.a.Node().Commands()
		request := api.CommandRequest{Kind: api.KindClusterSelftest, Args: []byte("{}")}
		_, err := m.Request(ctx, request, "operator uid 0")
		require.NoError(t, err)
		for len(reached) == 0 {
			time.Sleep(time.Second)
		}
		_, err = m.Request(ctx, request, "operator uid 0")
		require.ErrorContains(t, err, "already running")
		s.Fail("kvm-a")
		s.Recover("kvm-a")
		time.Sleep(5 * time.Minute)
		r := s.lastSelftest()
		assert.NotZero(t, r.Finished)
		assert.Contains(t, r.Steps[len(r.Steps)-2].Detail, "interrupted")
		assert.Equal(t, api.CheckPass, r.Steps[len(r.Steps)-1].State)
	})
}

// hungJobs reports all jobs as running while hung is set, even after they were stopped.
type hungJobs struct {
	deps.Jobs
	hung *atomic.Bool
}

func (j hungJobs) Status(ctx context.Context, id string) (job.Report, error) {
	report, err := j.Jobs.Status(ctx, id)
	if j.hung.Load() && report.Why != job.Missing {
		report.State = job.Running
	}
	return report, err
}

func TestSelftestGivesUpOnAHungCommand(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		hung.Store(true)
		s := newAdminSim(t, []string{"kvm-a", "kvm-b"}, func(_ *Host, d *deps.Deps) { d.Jobs = hungJobs{d.Jobs, &hung} })
		_, err := s.a.Node().Commands().Request(ctx, api.CommandRequest{Kind: api.KindClusterSelftest, Args: []byte("{}")}, "operator uid 0")
		require.NoError(t, err)
		time.Sleep(31 * time.Minute)
		r := s.lastSelftest()
		hung.Store(false)
		time.Sleep(time.Minute)

		assert.NotZero(t, r.Finished)
		assert.False(t, r.Passed)
		require.Len(t, r.Steps, 2)
		assert.Regexp(t, `not ended within 15m.*guest.create\) is still running`, r.Steps[0].Detail)
		assert.Contains(t, r.Steps[1].Detail, "may remain")
	})
}

// useSelftest fails in its first step, because no command accepts a file in the rig's directories.
func (s *specServer) useSelftest() {
	s.call(404, api.RouteSelftest, nil)
	request := map[string]any{"kind": api.KindClusterSelftest, "args": api.SelftestArgs{VG: "vg_san"}}
	var c api.Command
	require.NoError(s.t, json.Unmarshal(s.call(202, api.RouteCommands, request), &c))
	s.call(200, fmt.Sprintf("/v1/commands/%d?wait=60", c.ID), nil)
	assert.Contains(s.t, string(s.call(200, api.RouteSelftest, nil)), "remove everything") // the type of the command's result
}
