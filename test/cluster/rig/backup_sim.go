package rig

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/service/autobackup"
	"virtlvm/test/cluster"
)

// Arguments that run and delete the policy nightly, and that exclude the first disk of vm1.
var (
	RunNightly    = api.BackupPolicyRunArgs{Name: "nightly"}
	DeleteNightly = api.BackupPolicyDeleteArgs{Name: "nightly"}
	excludeVDA    = api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}}
)

// NewScheduler replaces the scheduler of a host, as a restart of its daemon does.
func (r *Rig) NewScheduler(h *cluster.Host) *autobackup.Scheduler {
	h.Node().RenewBackups()
	return h.Node().Backups()
}

// BackupSim is two hosts whose wall clock can be set without the daemons living through the time in between.
type BackupSim struct {
	*AdminSim
	Offset atomic.Int64
}

// WithBackupSim runs a test that starts on 1 January 2027 at noon.
func WithBackupSim(t *testing.T, test func(*testing.T, *BackupSim), adapt ...func(*cluster.Host, *deps.Deps)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &BackupSim{}
		clock := func(_ *cluster.Host, d *deps.Deps) {
			d.Now = s.Now
			d.Clock.Now = s.Now
		}
		s.AdminSim = NewAdminSim(t, []string{"kvm-a", "kvm-b"}, append(adapt, clock)...)
		s.B = s.Cluster.Hosts["kvm-b"]
		s.SetClock(time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC))
		s.NewScheduler(s.A)
		s.NewScheduler(s.B)
		test(t, s)
	})
}

// Now returns the time on the hosts' wall clocks.
func (s *BackupSim) Now() time.Time { return time.Now().Add(time.Duration(s.Offset.Load())) }

// SetClock sets the hosts' wall clocks.
func (s *BackupSim) SetClock(to time.Time) { s.Offset.Store(int64(time.Until(to))) }

// Live returns the hosts that are up.
func (s *BackupSim) Live() (hosts []*cluster.Host) {
	for _, h := range []*cluster.Host{s.A, s.B} {
		if h.Daemon() != nil {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// After advances the wall clock, and lets the hosts do what is due.
func (s *BackupSim) After(d time.Duration) {
	s.Offset.Add(int64(d))
	for range 4 {
		for _, h := range s.Live() {
			h.Node().Backups().Pass(ctx)
		}
		for _, h := range s.Live() {
			h.Node().Backups().Wait()
		}
	}
}

// DeleteExpired lets the hosts delete what has expired, as far as they have the first turn.
func (s *BackupSim) DeleteExpired() {
	for _, h := range s.Live() {
		h.Node().Expirer().Pass(ctx)
	}
}

// RecoverHost brings a failed host back, with a new scheduler.
func (s *BackupSim) RecoverHost(h *cluster.Host) {
	s.Recover(h.Name)
	s.NewScheduler(h)
}

// Must runs a command on the first live host, and requires its success.
func (s *BackupSim) Must(kind string, args any) api.Command {
	s.T.Helper()
	c := s.Submit(s.Live()[0].Name, kind, args)
	require.Empty(s.T, c.Error, kind)
	require.NotZero(s.T, c.Finished, kind)
	return c
}

// AddGuest defines vmN on kvm-a, with a thin disk and further ones.
func (s *BackupSim) AddGuest(n int, more ...cluster.Disk) {
	name := fmt.Sprint("vm", n)
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Size: 1 << 20, Thin: true})
	cluster.Define(s.T, s.A, name, n, append([]cluster.Disk{{Path: name, Format: "qcow2"}}, more...)...)
}

// SetPolicy sets a policy, by default nightly, and lets the hosts do what is due. It returns the outcome.
func (s *BackupSim) SetPolicy(a api.BackupPolicySetArgs) string {
	s.T.Helper()
	a.Name, a.Dir, a.TimeZone = cmp.Or(a.Name, "nightly"), cmp.Or(a.Dir, s.Dir), cmp.Or(a.TimeZone, "UTC")
	defer s.After(0)
	return s.Must(api.KindBackupPolicySet, a).Outcome
}

// Backups lists the backups of a guest.
func (s *BackupSim) Backups(guest string) []api.Backup {
	s.T.Helper()
	var list api.BackupList
	require.NoError(s.T, json.Unmarshal(s.Must(api.KindBackupList, api.BackupListArgs{Guest: guest, Dir: s.Dir}).Answer, &list))
	return list.Backups
}

// Status returns the backup status of each guest, by name.
func (s *BackupSim) Status() map[string]api.BackupStatus {
	s.T.Helper()
	all, err := s.Live()[0].Node().Backups().Status(ctx)
	require.NoError(s.T, err)
	byGuest := map[string]api.BackupStatus{}
	for _, g := range all {
		byGuest[g.Guest] = g
	}
	return byGuest
}

// Restore restores vm1, and requires success.
func (s *BackupSim) Restore(a api.BackupRestoreArgs) (r api.BackupRestoreResult) {
	s.T.Helper()
	a.Guest, a.Dir = "vm1", s.Dir
	require.NoError(s.T, json.Unmarshal(s.Must(api.KindBackupRestore, a).Answer, &r))
	return r
}

// FlatContent reads a qcow2 volume without any backing image.
func (s *BackupSim) FlatContent(volume string) []byte {
	s.T.Helper()
	raw := filepath.Join(s.A.Dir, "flat")
	QEMUTool(s.T, "qemu-img", "convert", fmt.Sprintf(`json:{"driver":"qcow2","backing":null,"file.filename":%q}`, s.Data(volume)), raw)
	content, err := os.ReadFile(raw)
	require.NoError(s.T, err)
	return content
}

// ClusterBytes is the size of a qcow2 cluster.
const ClusterBytes = 64 << 10

// BackUp submits a backup of vm1 on kvm-b.
func (s *BackupSim) BackUp(exclude ...string) api.Command {
	return s.Submit("kvm-b", api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.Dir, ExcludeDisks: exclude})
}

// ShowToGuests copies a directory below the root of each host, where the hooks and the fake libvirt look for images.
func (r *Rig) ShowToGuests(dir string) {
	for _, h := range r.Cluster.Hosts {
		require.NoError(r.T, os.RemoveAll(h.Dir+dir))
		require.NoError(r.T, os.CopyFS(h.Dir+dir, os.DirFS(dir)))
	}
}

// NoSteps gives commands a manager that refuses all others.
func (r *Rig) NoSteps() {
	r.Adapt = func(_ *cluster.Host, d *deps.Deps) {
		d.Commands = func() *command.Manager { return command.New(command.Options{Journal: r.B.Store(), Now: time.Now}) }
	}
}
