package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// umlMemory is the memory of a User-Mode Linux host in MiB. It is a file in /dev/shm.
const umlMemory = 3072

// umlCommand starts the host's kernel as a process. The host's programs then run natively, so that its guests are
// emulated only once.
func (m *machine) umlCommand() *exec.Cmd {
	// Each system call is a switch between two processes, which is much faster on one processor.
	// The kernel reboots by executing its own name. With the name true, the machine ends instead, as with QEMU's -no-reboot.
	cmd := exec.Command("taskset", "-c", strconv.Itoa(m.processor()),
		"bash", "-c", `exec -a true "$@" >>"$0"`, m.path("console"), filepath.Join(m.image, "uml", "linux.uml"),
		fmt.Sprintf("mem=%dM", umlMemory), "initrd="+filepath.Join(m.image, "initrd.img"), "ubda="+m.path("ext4"),
		"uml_dir="+m.dir, "con0=null,fd:1", "con=null", "quiet", "net.ifnames=0", "panic=-1", m.options,
		"seccomp=auto", // faster than ptrace
		"initcall_blacklist=harddog_miscdev_init", // it would take /dev/watchdog from softdog
		fmt.Sprintf("e2e.host=%d", m.id))
	for i, name := range lunFiles() { // the flag c shares a file without locking it
		cmd.Args = append(cmd.Args, fmt.Sprintf("ubd%cc=%s", 'b'+i, filepath.Join(m.dir, name)))
	}
	for nic := range 2 { // without gro, large transfers hang
		cmd.Args = append(cmd.Args, fmt.Sprintf("vec%d:transport=tap,gro=1,depth=128,ifname=%s,mac=52:54:00:e2:e%[1]d:0%[3]d", nic, m.tap(nic), m.id))
	}
	cmd.Env = append(os.Environ(), "TMPDIR=/dev/shm")
	// In a PID namespace, all of the host's processes end with its kernel.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	return cmd
}

// processor selects one of those that this process may use, a different one for each host if there are enough.
func (m *machine) processor() int {
	var allowed unix.CPUSet
	if unix.SchedGetaffinity(0, &allowed) != nil {
		return 0
	}
	skip := (m.id - 1) % allowed.Count()
	for cpu := 0; ; cpu++ {
		if allowed.IsSet(cpu) {
			if skip--; skip < 0 {
				return cpu
			}
		}
	}
}
