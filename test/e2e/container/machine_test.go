//go:build e2e

package container

import (
	"bufio"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestRequireNamesEverythingMissing(t *testing.T) {
	out, err := exec.Command("setpriv", "--bounding-set=-sys_admin,-mknod", "./require.sh", t.TempDir()).CombinedOutput()
	assert.EqualError(t, err, "exit status 1")
	for _, lack := range []string{"time namespaces", "overlay mounts", "device nodes", "veth pairs", "bridges", "traffic control"} {
		assert.Contains(t, string(out), lack)
	}
}

func TestKillLeavesNothing(t *testing.T) {
	for _, victim := range []string{"run.sh", "scenarios"} {
		t.Run(victim, func(t *testing.T) {
			r := startRun(t)
			r.onHost(t, `set -e; sanfake vg vg_san; lvcreate -y -aey -L 8M -n used vg_san
systemd-run -p StandardInput=file:/dev/vg_san/used -p Type=exec sleep infinity`)
			paths, pids := append(r.loopDevices(t), r.cgroup(t), r.scratch), r.processes(t)
			require.Greater(t, len(pids), 10)
			for _, pid := range pids {
				paths = append(paths, fmt.Sprintf("/proc/%d/exe", pid)) // a zombie has none
			}

			pid := r.cmd.Process.Pid
			if victim == "scenarios" {
				i := slices.IndexFunc(pids, func(pid int) bool { return read(fmt.Sprintf("/proc/%d/comm", pid)) == "scenarios\n" })
				require.NotEqual(t, -1, i)
				pid = pids[i]
			}
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				for _, path := range paths {
					_, err := os.Stat(path)
					assert.ErrorIs(c, err, fs.ErrNotExist, path)
				}
			}, 5*time.Minute, 200*time.Millisecond)
			tables, _ := filepath.Glob("/proc/[0-9]*/mountinfo")
			for _, table := range tables {
				assert.NotContains(t, read(table), r.scratch, table)
			}
		})
	}
}

// read returns nothing for a file that has vanished.
func read(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// heldRun is a run.sh that holds two hosts.
type heldRun struct {
	cmd     *exec.Cmd
	mark    string // a variable in the environment of its processes outside the hosts
	scratch string
}

// startRun uses the setup suite, whose hosts need no package.
func startRun(t *testing.T) *heldRun {
	dir := t.TempDir()
	r := &heldRun{cmd: exec.Command("../run.sh", "setup"), mark: "E2E_LOGS=" + dir}
	r.cmd.Env = append(os.Environ(), "PROFILE=container", "E2E_HOLD=1", "E2E_RUN=none", "E2E_PACKAGES="+dir, r.mark)
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, err := r.cmd.StdoutPipe()
	require.NoError(t, err)
	r.cmd.Stderr = r.cmd.Stdout
	require.NoError(t, r.cmd.Start())
	t.Cleanup(func() {
		_ = r.cmd.Process.Signal(syscall.SIGTERM) // it has ended, unless the test has failed
		_ = r.cmd.Wait()
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		t.Log(lines.Text())
		if _, run, found := strings.Cut(lines.Text(), "E2E_ATTACH="); found {
			r.scratch = filepath.Dir(run)
			return r
		}
	}
	require.FailNow(t, "run.sh has ended without holding its hosts")
	return nil
}

func (r *heldRun) onHost(t *testing.T, command string) {
	socket := "ControlPath=" + r.scratch + "/run/host1.ssh"
	out, err := exec.Command("ssh", "-F", "none", "-o", socket, "-o", "ProxyCommand=false", "root@kvm-a", command).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func (r *heldRun) cgroup(t *testing.T) string {
	out, err := exec.Command("bash", "-c", `. ./cgroup.sh; run_cgroup "$0"`, r.scratch).Output()
	require.NoError(t, err)
	dir := strings.TrimSpace(string(out))
	require.DirExists(t, dir)
	return dir
}

// loopDevices returns the sysfs directories of the devices behind the hosts' volumes.
func (r *heldRun) loopDevices(t *testing.T) (dirs []string) {
	nodes, _ := filepath.Glob(r.scratch + "/run/san/hosts/*/dev/dm-*")
	for _, node := range nodes {
		var st unix.Stat_t
		require.NoError(t, unix.Stat(node, &st))
		if st.Mode&unix.S_IFMT != unix.S_IFBLK {
			continue
		}
		dir := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
		require.DirExists(t, dir+"/loop")
		dirs = append(dirs, dir)
	}
	require.NotEmpty(t, dirs)
	return dirs
}

// processes returns those on the hosts, and those of the harness.
func (r *heldRun) processes(t *testing.T) (pids []int) {
	entries, err := os.ReadDir("/proc")
	require.NoError(t, err)
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		dir := "/proc/" + entry.Name()
		if strings.Contains(read(dir+"/cgroup"), filepath.Base(r.scratch)) || strings.Contains(read(dir+"/environ"), r.mark+"\x00") {
			pids = append(pids, pid)
		}
	}
	return pids
}
