package growth

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/san"
)

// site is two simulated hosts, on the first of which an administrator types commands.
type site struct {
	*testing.T
	sim    *rig.AdminSim
	guests []string
}

// withSite runs a function on a cluster that has the template vg_san/base, and room for some guests.
func withSite(t *testing.T, guests int, use func(site), adapt ...func(*cluster.Host, *deps.Deps)) {
	synctest.Test(t, func(t *testing.T) {
		s := site{T: t, sim: rig.NewAdminSim(t, []string{"kvm-a", "kvm-b"}, adapt...)}
		for i := range guests {
			s.guests = append(s.guests, fmt.Sprintf("g%04d", i+1))
		}
		for _, h := range s.sim.Cluster.Hosts {
			s.sim.SetMemory(h, 1<<20)
		}
		s.ok("volume create vg_san/base --size 4M --thin")
		s.ok("volume template vg_san/base")
		use(s)
	})
}

func (s site) run(line string) (output string, exitCode int) {
	return s.sim.Type("kvm-a", strings.Fields(line)...)
}

func (s site) ok(line string) string {
	s.Helper()
	output, exitCode := s.run(line)
	require.Zero(s, exitCode, "%s: %s", line, output)
	return output
}

// creation is the command that creates all guests.
func (s site) creation() string {
	return "guest create " + strings.Join(s.guests, " ") + " --image vg_san/base --linked --memory 48M --network none --tag all"
}

// settle lets the hosts finish their work, and lets their files age as they do between the commands of a person. The simulated clock
// stands still while the hosts compute, and it does not advance that of the files.
func (s site) settle() {
	time.Sleep(max(0, time.Until(s.realTime())) + 5*time.Second)
	synctest.Wait()
	for _, h := range s.sim.Cluster.Hosts {
		s.awaitAge(h.Dir + "/etc/libvirt/qemu")
		s.awaitAge(h.Virt.RunDir())
	}
}

func (s site) realTime() time.Time {
	var now unix.Timespec
	require.NoError(s, unix.ClockGettime(unix.CLOCK_REALTIME, &now))
	return time.Unix(now.Unix())
}

// awaitAge waits until a directory has been unchanged for more than a second.
func (s site) awaitAge(dir string) {
	info, err := os.Stat(dir)
	require.NoError(s, err)
	for s.realTime().Sub(info.ModTime()) < 1100*time.Millisecond {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 50e6}, nil)
	}
}

// define gives kvm-a all guests, with a raw disk each. It writes their files, because the simulated libvirt reads all
// definitions for each new one.
func (s site) define() {
	for i, name := range s.guests {
		_, err := s.sim.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: name, Size: 4 << 20, Tags: []string{diskTag(i)}})
		require.NoError(s, err)
		definition := cluster.XML(name, cluster.UUID(i+1), cluster.Disk{Path: name})
		require.NoError(s, os.WriteFile(filepath.Join(s.sim.A.Dir, "etc/libvirt/qemu", name+".xml"), definition, 0o600))
	}
}

// diskTag identifies the disk of a guest of define.
func diskTag(guest int) string {
	return model.Disk{ID: fmt.Sprint("disk", guest), Owner: cluster.UUID(guest + 1), Label: "vda"}.Tag()
}

// addLeftovers adds what a move has left of each guest of define.
func (s site) addLeftovers() {
	for i, name := range s.guests {
		tags := []string{model.TagSuperseded, model.TagLeftover + cluster.UUID(i+1), diskTag(i)}
		_, err := s.sim.Cluster.SAN.AddLV("vg_two", san.LVSpec{Name: name + "-old", Size: 4 << 20, Tags: tags})
		require.NoError(s, err)
	}
}

// replicateBackups gives the guests of define the backups that the first of them has in the site's directory.
func (s site) replicateBackups() {
	original := filepath.Join(s.sim.Dir, s.guests[0])
	files, err := os.ReadDir(original)
	require.NoError(s, err)
	for i, name := range s.guests[1:] {
		replica := filepath.Join(s.sim.Dir, name)
		require.NoError(s, os.Mkdir(replica, 0o755))
		for _, file := range files {
			from := filepath.Join(original, file.Name())
			to := filepath.Join(replica, file.Name())
			if id := backupdir.IDOf(file.Name()); file.Name() == backupdir.ManifestName(id) {
				s.replicateManifest(id, from, to, name, cluster.UUID(i+2))
			} else {
				require.NoError(s, os.Link(from, to))
			}
		}
	}
}

func (s site) replicateManifest(id, from, to, guest, uuid string) {
	data, err := os.ReadFile(from)
	require.NoError(s, err)
	m, err := backupdir.Decode(id, data)
	require.NoError(s, err)
	m.Guest = guest
	m.UUID = uuid
	data, err = m.Encode()
	require.NoError(s, err)
	require.NoError(s, os.WriteFile(to, data, 0o600))
}

// takePrograms returns how many programs the hosts have run since the last call.
func (s site) takePrograms() (total int) {
	for _, h := range s.sim.Cluster.Hosts {
		for _, n := range h.Programs.Take() {
			total += n
		}
	}
	return total
}

// manifestSize returns the size of the latest manifest of the first guest, in bytes.
func (s site) manifestSize() int64 {
	paths, err := filepath.Glob(filepath.Join(s.sim.Dir, s.guests[0], backupdir.ManifestName("*")))
	require.NoError(s, err)
	require.NotEmpty(s, paths)
	info, err := os.Stat(paths[len(paths)-1])
	require.NoError(s, err)
	return info.Size()
}
