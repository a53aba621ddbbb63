package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const qemuBinary = "qemu-system-x86_64"

// hostMemory is in MiB. It has room for a guest with the default of guest create.
const hostMemory = 2048

// machine is the virtual hardware of one host. Its ports stay the same for its life, so
// that a host can be started again while the others run.
type machine struct {
	name      string
	id        int    // 1 to 3; host_id too
	image     string // directory created by image/build.sh
	emulator  string // see Options
	scripts   string // see Options
	dir       string // run directory
	container bool   // namespaces on this machine's kernel, which need neither an accelerator nor ports
	uml       bool   // User-Mode Linux, which needs neither an accelerator nor ports
	svm       bool   // see Profile
	accel     string // "kvm" or "tcg"
	ssh       int    // TCP port on 127.0.0.1 that leads to the host's port 22
	net       int    // UDP port on 127.0.0.1 where frames arrive
	options   string // of the kernel
	peerNet   int    // where frames go: the other host's port, or the switch's
	target    int    // TCP port of the iSCSI target on 127.0.0.1; 0 if the LUNs are virtio disks
}

func (m *machine) path(suffix string) string {
	return filepath.Join(m.dir, fmt.Sprintf("host%d.%s", m.id, suffix))
}

// address is that of eth0, where the harness logs in.
func (m *machine) address() string { return fmt.Sprintf("10.0.2.1%d", m.id) }

// createDisk makes the host's root disk: a fresh overlay or copy, so that the image is never
// written to.
func (m *machine) createDisk(ctx context.Context) error {
	if m.container { // its first boot creates the overlay, and it has no console
		return errors.Join(m.ageNextBoot(), os.WriteFile(m.path("console"), nil, 0o644))
	}
	base := filepath.Join(m.image, "base.ext4")
	cmd := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", "qcow2", "-b", base, "-F", "raw", m.path("qcow2"))
	if m.uml {
		cmd = exec.CommandContext(ctx, "cp", "--sparse=always", "--no-preserve=mode", base, m.path("ext4"))
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot create the root disk of host %d: %w: %s", m.id, err, out)
	}
	return nil
}

// command starts the machine.
func (m *machine) command() *exec.Cmd {
	if m.uml {
		return m.umlCommand()
	}
	if m.container {
		return m.containerCommand()
	}
	return exec.Command(m.program(), m.args()...)
}

// program is this machine's QEMU, or where a processor is emulated that of the image, which may be much quicker.
func (m *machine) program() string {
	if m.accel == "tcg" {
		return filepath.Join(m.emulator, "emulator", qemuBinary)
	}
	return qemuBinary
}

// args is QEMU's command line. The LUNs are opened by all hosts, so they have no image lock;
// they see each other's writes in this machine's page cache at once. All of it is thrown
// away in the end, so nothing waits for writes to reach a disk.
func (m *machine) args() []string {
	// With emulated SVM, a host would offer KVM to its guests, which can abort the emulator in tcg_handle_interrupt.
	accel, cpu := "tcg,thread=multi,tb-size=768", "max,svm=off"
	if m.svm {
		cpu = "max"
	}
	if m.accel == "kvm" {
		accel, cpu = "kvm", "host"
	}
	user := fmt.Sprintf("user,id=n0,restrict=on,hostfwd=tcp:127.0.0.1:%d-%s:22", m.ssh, m.address())
	var luns []string
	if m.target != 0 {
		for _, portal := range []string{PortalA, PortalB} {
			user += fmt.Sprintf(",guestfwd=tcp:%s:3260-cmd:%s -N 127.0.0.1 %d", portal, filepath.Join(m.image, "emulator", "nc.openbsd"), m.target)
		}
	} else {
		for i, name := range lunFiles() {
			id := strings.TrimSuffix(name, ".raw")
			luns = append(luns, "-drive", "file="+filepath.Join(m.dir, name)+",format=raw,if=none,id="+id+",cache=unsafe,file.locking=off",
				"-device", fmt.Sprintf("virtio-blk-pci,drive=%s,share-rw=on,serial=SANLUN%d", id, i+1))
		}
	}
	return slices.Concat([]string{
		"-name", fmt.Sprintf("virtlvm-e2e-%d", m.id),
		"-machine", "q35", "-accel", accel, "-cpu", cpu, "-smp", "1", "-m", strconv.Itoa(hostMemory),
		"-uuid", fmt.Sprintf("0000000%d-e2e0-4000-8000-00000000000%d", m.id, m.id),
		"-kernel", filepath.Join(m.image, "vmlinuz"), "-initrd", filepath.Join(m.image, "initrd.img"),
		"-append", fmt.Sprintf("root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 mitigations=off"+
			" tsc=reliable no_timer_check panic=-1 %s init_on_alloc=0 e2e.host=%d", m.options, m.id),
		"-drive", "file=" + m.path("qcow2") + ",format=qcow2,if=none,id=root,cache=unsafe",
		"-device", "virtio-blk-pci,drive=root,serial=root",
	}, luns, []string{
		"-netdev", user,
		"-device", fmt.Sprintf("virtio-net-pci,netdev=n0,mac=52:54:00:e2:e0:0%d,romfile=", m.id),
		"-netdev", fmt.Sprintf("socket,id=n1,udp=127.0.0.1:%d,localaddr=127.0.0.1:%d", m.peerNet, m.net),
		"-device", fmt.Sprintf("virtio-net-pci,netdev=n1,mac=52:54:00:e2:e1:0%d,romfile=", m.id),
		"-device", "virtio-rng-pci", "-nodefaults", "-vga", "none", "-display", "none", "-no-reboot",
		"-chardev", "file,id=console,append=on,path=" + m.path("console"), "-serial", "chardev:console",
		"-qmp", "unix:" + m.path("qmp") + ",server=on,wait=off",
	})
}

// freePorts finds n ports of a network ("tcp" or "udp") on the loopback address that
// nobody uses now. Between this and their use by QEMU another program may take one; QEMU
// then ends at once and says so.
func freePorts(network string, n int) ([]int, error) {
	ports := make([]int, 0, n)
	for range n {
		switch network {
		case "tcp":
			l, err := net.Listen("tcp4", "127.0.0.1:0")
			if err != nil {
				return nil, fmt.Errorf("cannot find a free port: %w", err)
			}
			defer l.Close()
			ports = append(ports, l.Addr().(*net.TCPAddr).Port)
		default:
			l, err := net.ListenPacket("udp4", "127.0.0.1:0")
			if err != nil {
				return nil, fmt.Errorf("cannot find a free port: %w", err)
			}
			defer l.Close()
			ports = append(ports, l.LocalAddr().(*net.UDPAddr).Port)
		}
	}
	return ports, nil
}

// pickAccel returns "kvm" where the hosts' kernel really runs with it, else "tcg". An openable
// /dev/kvm proves nothing on machines that are themselves virtual: there are those that run a
// BIOS and stop at the first page of a kernel.
func pickAccel(ctx context.Context, l *launcher, image string) string {
	dev, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	if err != nil {
		return "tcg"
	}
	dev.Close()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	// Without a root file system the kernel panics, and restarts the machine: QEMU ends.
	c, err := l.start(exec.CommandContext(ctx, qemuBinary, "-accel", "kvm", "-cpu", "host", "-m", "256",
		"-kernel", filepath.Join(image, "vmlinuz"), "-append", "quiet panic=-1",
		"-nodefaults", "-display", "none", "-no-reboot"))
	if err != nil {
		return "tcg"
	}
	<-c.done
	if c.cmd.ProcessState.Success() {
		return "kvm"
	}
	return "tcg"
}
