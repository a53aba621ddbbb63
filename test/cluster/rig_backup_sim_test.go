package cluster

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
)

var (
	deleteNightly = api.BackupPolicyDeleteArgs{Name: "nightly"}
	excludeVDA    = api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}}
)

// newScheduler replaces the scheduler of a host, as a restart of its daemon does.
func (r *rig) newScheduler(h *Host) *autobackup.Scheduler {
	h.Node().RenewBackups()
	return h.Node().Backups()
}

// backupSim is two hosts whose wall clock can be set without the daemons living through the time in between.
type backupSim struct {
	*adminSim
	offset atomic.Int64
}

// withBackupSim runs a test that starts on 1 January 2027 at noon.
func withBackupSim(t *testing.T, test func(*testing.T, *backupSim), adapt ...func(*Host, *deps.Deps)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &backupSim{}
		clock := func(_ *Host, d *deps.Deps) { d.Now = s.now }
		s.adminSim = newAdminSim(t, []string{"kvm-a", "kvm-b"}, append(adapt, clock)...)
		s.b = s.c.Hosts["kvm-b"]
		s.setClock(time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC))
		s.newScheduler(s.a)
		s.newScheduler(s.b)
		test(t, s)
	})
}

func (s *backupSim) now() time.Time { return time.Now().Add(time.Duration(s.offset.Load())) }

func (s *backupSim) setClock(to time.Time) { s.offset.Store(int64(time.Until(to))) }

// live returns the hosts that are up and run policies.
func (s *backupSim) live() (hosts []*Host) {
	for _, h := range []*Host{s.a, s.b} {
		if h.Daemon() != nil && h.release.Get() == "" {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// after advances the wall clock, and lets the hosts do what is due.
func (s *backupSim) after(d time.Duration) {
	s.offset.Add(int64(d))
	for range 4 {
		for _, h := range s.live() {
			h.Node().Backups().Pass(ctx)
		}
		for _, h := range s.live() {
			h.Node().Backups().Wait()
		}
	}
}

func (s *backupSim) recover(h *Host) {
	s.Recover(h.Name)
	s.newScheduler(h)
}

func (s *backupSim) must(kind string, args any) api.Command {
	s.t.Helper()
	c := s.Submit(s.live()[0].Name, kind, args)
	require.Empty(s.t, c.Error, kind)
	require.NotZero(s.t, c.Finished, kind)
	return c
}

// addGuest defines vmN on kvm-a, with a thin disk and further ones.
func (s *backupSim) addGuest(n int, more ...Disk) {
	name := fmt.Sprint("vm", n)
	s.must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/" + name, Size: 1 << 20, Thin: true})
	define(s.t, s.a, name, n, append([]Disk{{Path: name, Format: "qcow2"}}, more...)...)
}

func (s *backupSim) setPolicy(a api.BackupPolicySetArgs) string {
	s.t.Helper()
	a.Name, a.Dir, a.TimeZone = cmp.Or(a.Name, "nightly"), cmp.Or(a.Dir, s.dir), cmp.Or(a.TimeZone, "UTC")
	defer s.after(0)
	return s.must(api.KindBackupPolicySet, a).Outcome
}

func (s *backupSim) backups(guest string) []api.Backup {
	s.t.Helper()
	var list api.BackupList
	require.NoError(s.t, json.Unmarshal(s.must(api.KindBackupList, api.BackupListArgs{Guest: guest, Dir: s.dir}).Answer, &list))
	return list.Backups
}

func (s *backupSim) status() map[string]api.BackupStatus {
	s.t.Helper()
	all, err := s.live()[0].Node().Backups().Status(ctx)
	require.NoError(s.t, err)
	byGuest := map[string]api.BackupStatus{}
	for _, g := range all {
		byGuest[g.Guest] = g
	}
	return byGuest
}

func (s *backupSim) restore(a api.BackupRestoreArgs) (r api.BackupRestoreResult) {
	s.t.Helper()
	a.Guest, a.Dir = "vm1", s.dir
	require.NoError(s.t, json.Unmarshal(s.must(api.KindBackupRestore, a).Answer, &r))
	return r
}

// flatContent reads a qcow2 volume without any backing image.
func (s *backupSim) flatContent(volume string) []byte {
	s.t.Helper()
	raw := filepath.Join(s.a.dir, "flat")
	qemuTool(s.t, "qemu-img", "convert", fmt.Sprintf(`json:{"driver":"qcow2","backing":null,"file.filename":%q}`, s.data(volume)), raw)
	content, err := os.ReadFile(raw)
	require.NoError(s.t, err)
	return content
}

const clusterBytes = 64 << 10

func (s *backupSim) backUp(exclude ...string) api.Command {
	return s.Submit("kvm-b", api.KindBackupCreate, api.BackupCreateArgs{Guest: "vm1", Dir: s.dir, ExcludeDisks: exclude})
}

// showToGuests copies a directory below the root of each host, where the hooks and the fake libvirt look for images.
func (r *rig) showToGuests(dir string) {
	for _, h := range r.c.Hosts {
		require.NoError(r.t, os.RemoveAll(h.dir+dir))
		require.NoError(r.t, os.CopyFS(h.dir+dir, os.DirFS(dir)))
	}
}

// noSteps gives commands a manager that refuses all others.
func (r *rig) noSteps() {
	r.adapt = func(_ *Host, d *deps.Deps) {
		d.Commands = func() *command.Manager { return command.New(command.Options{Journal: r.b.Store(), Now: time.Now}) }
	}
}
