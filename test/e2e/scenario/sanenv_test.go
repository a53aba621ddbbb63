//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/test/e2e/cluster"
)

// sanPatience covers the expiry of leases on a busy machine.
const sanPatience = 8 * time.Minute

// sanEnv is a cluster whose VG has a second LUN with a switch. Its guests are thin and linked to one template.
type sanEnv struct {
	*env
	written map[string]int64 // bytes at the start of each guest's disk that have sanPattern
}

const (
	sanPattern  = 0x5a
	sanTemplate = "vg_san/san-base"
	sanBackups  = "/srv/san-backups"
)

func newSANEnv(e *env) *sanEnv {
	require.NoError(e, e.c.AddSwitchedLUN(e.ctx))
	s := &sanEnv{env: e, written: map[string]int64{}}
	for _, h := range e.hosts {
		e.must(h, "mkdir -p "+sanBackups)
	}
	return s
}

// cleanUp repairs all faults, and removes what the scenario has made.
func (s *sanEnv) cleanUp() {
	for _, h := range s.hosts {
		if h.Running() {
			assert.NoError(s, h.SwitchLUN(s.ctx, cluster.LUNWorks))
		}
	}
	if s.Failed() {
		s.Log(s.try(s.a, "virtlvm alarm list; virtlvm ha status; virtlvm command list").Output())
	}
	for _, h := range s.hosts {
		if !h.Running() {
			require.NoError(s, h.Boot(s.ctx))
			require.NoError(s, h.StartLockspace(s.ctx))
		}
		assert.NoError(s, h.FreeVGLock(s.ctx))
		s.must(h, "rm -rf "+sanBackups)
	}
	s.removeGuests("san-")
}

// create makes a guest. If it is far, its disk and its record are on the second LUN.
func (s *sanEnv) create(guest string, far bool, options string) {
	s.must(s.a, fmt.Sprintf(`lvs %[1]s >/dev/null 2>&1 || {
qemu-img create -q -f qcow2 /srv/san.qcow2 128M && virtlvm volume import --thin /srv/san.qcow2 %[1]s && virtlvm volume template %[1]s; }`,
		sanTemplate))
	if far {
		s.must(s.a, "pvchange -qq --allocatable n "+s.c.Profile.Device(1))
		defer s.must(s.a, "pvchange -qq --allocatable y "+s.c.Profile.Device(1))
	}
	s.must(s.a, fmt.Sprintf("virtlvm guest create %s --image %s --linked --memory 48M --network none %s", guest, sanTemplate, options))
}

// try runs a command that may fail.
func (s *sanEnv) try(h *cluster.Host, command string) cluster.Result {
	s.Helper()
	r, err := h.Run(s.ctx, command)
	require.NoError(s, err)
	s.Logf("%s on %s: exit code %d after %.0f s: %s", command, h.Name, r.Exit, r.Duration.Seconds(), lastLine(r.Output()))
	return r
}

func lastLine(output string) string {
	output = strings.TrimSpace(output)
	return output[strings.LastIndex(output, "\n")+1:]
}

// succeeds is must, and logs the duration.
func (s *sanEnv) succeeds(h *cluster.Host, command string) {
	s.Helper()
	r := s.try(h, command)
	require.Zero(s, r.Exit, r.Output())
}

func (s *sanEnv) eventually(check func() error) {
	s.Helper()
	require.NoError(s, cluster.Eventually(s.ctx, sanPatience, check))
}

// sequence returns the number of changes to the VG's metadata.
func (s *sanEnv) sequence() string { return s.must(s.a, "vgs --noheadings -o vg_seqno vg_san") }

func (s *sanEnv) requireThawed() {
	s.Helper()
	require.Equal(s, "0", s.must(s.a, "vgs --noheadings -o vg_missing_pv_count vg_san"), "the VG is frozen")
}

func (s *sanEnv) top(h *cluster.Host, guest string) cluster.Volume {
	path := s.must(h, "virsh -q domblklist "+guest+" | awk '$1 == \"vda\" { print $2 }'")
	return cluster.Volume{Name: strings.TrimPrefix(path, "/dev/vg_san/")}
}

// write lets a running guest write another 4 MiB.
func (s *sanEnv) write(h *cluster.Host, guest string) {
	const length = 4 << 20
	require.NoError(s, h.WriteDisk(s.ctx, guest, 0, sanPattern, s.written[guest], length))
	s.written[guest] += length
}

// grows writes until the volume of a running guest has been extended.
func (s *sanEnv) grows(h *cluster.Host, guest string) {
	size := func() int {
		sectors, err := strconv.Atoi(s.must(h, "blockdev --getsz "+s.top(h, guest).Path()))
		require.NoError(s, err)
		return sectors
	}
	before := size()
	s.eventually(func() error {
		if size() > before {
			return nil
		}
		if s.must(h, "virsh domstats "+guest+" --block | grep -c 'block.0.threshold=' || true") != "0" {
			s.write(h, guest)
		}
		return fmt.Errorf("the volume of %s has not grown", guest)
	})
}

// runsOn waits until a guest runs on one host alone, and checks all that it has written.
func (s *sanEnv) runsOn(h *cluster.Host, guest string) {
	s.Helper()
	s.eventually(func() error {
		_, err := h.Must(s.ctx, "virsh domstate "+guest+" | grep running")
		return err
	})
	require.Equal(s, []*cluster.Host{h}, s.runners(guest))
	if s.written[guest] > 0 {
		require.NoError(s, h.CheckDisk(s.ctx, s.top(h, guest), "qcow2", sanPattern, 0, s.written[guest]))
	}
}

// farPID returns the process ID of the QEMU of san-far on kvm-b.
func (s *sanEnv) farPID() string { return s.must(s.b, "cat /run/libvirt/qemu/san-far.pid") }

// awaitAlarm waits until kvm-a lists an alarm of a type that contains some words, and returns it.
func (s *sanEnv) awaitAlarm(t *alarm.Type, words ...string) (found api.Alarm) {
	s.Helper()
	s.eventually(func() error {
		all, err := s.alarmsOf(t)
		for _, a := range all {
			lacks := func(word string) bool { return !strings.Contains(alarm.Text(a), word) }
			if !slices.ContainsFunc(words, lacks) {
				found = a
				return nil
			}
		}
		return fmt.Errorf("no alarm %s with %q among %v: %w", t.Cause, words, all, err)
	})
	s.Log("alarm:", alarm.Text(found))
	return found
}

func (s *sanEnv) alarmsOf(types ...*alarm.Type) (found []api.Alarm, _ error) {
	var all []api.Alarm
	if err := s.a.Ask(s.ctx, &all, "alarm", "list"); err != nil {
		return nil, err
	}
	for _, a := range all {
		if alarm.Is(a, func(t *alarm.Type) bool { return slices.Contains(types, t) }) {
			found = append(found, a)
		}
	}
	return found, nil
}

// awaitCalm waits until no host has a problem, and all are ready.
func (s *sanEnv) awaitCalm() {
	s.Helper()
	for _, h := range s.hosts {
		s.eventually(func() error {
			_, err := h.Must(s.ctx, "virtlvm status | tee /dev/stderr | grep 'No problems found'")
			return err
		})
	}
	for _, h := range s.hosts {
		s.eventually(func() error {
			if state := s.haState(h); state != api.HAHostReady {
				return fmt.Errorf("%s is %s", h.Name, state)
			}
			return nil
		})
	}
}

func (s *sanEnv) haState(h *cluster.Host) string {
	return s.must(s.a, "virtlvm ha status | awk '$1 == \""+h.Name+"\" { print $2 }'")
}

func migrateTo(to *cluster.Host, guest string) string {
	return "virsh migrate --live " + guest + " qemu+ssh://" + to.Name + "/system"
}

// dailyWork grows, snapshots and backs up a running guest.
func (s *sanEnv) dailyWork(h *cluster.Host, guest, snapshot string) {
	s.Helper()
	s.grows(h, guest)
	s.succeeds(h, "virtlvm snapshot create "+guest+" "+snapshot)
	s.succeeds(h, "virtlvm backup create "+guest+" --dir "+sanBackups)
	s.runsOn(h, guest)
}
