package guestfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/disk/tempdir"
)

// User is the account of the Reader and its appliance. It owns nothing but cacheDir.
const User = "virtlvm-files"

const (
	// cacheDir keeps the appliance, which libguestfs builds from the host's packages.
	cacheDir = "/var/cache/virtlvm-files"
	// memoryDir takes the overlays of the drives, because a replayed journal has the plain data of an encrypted disk.
	memoryDir = "/dev/shm"
)

// Sandbox runs a Reader as User, without a network. Its PID namespace ends the appliance with it.
type Sandbox struct {
	// Argv returns the command line with which this executable serves as a Reader, on its standard input and output.
	Argv     func([]guestfs.Drive) []string
	Requests *os.File
	Client   io.Writer
	Stderr   io.Writer
}

// Run relays the answers of a Reader of some drives until ctx ends. Their sockets must be below os.TempDir.
func (s Sandbox) Run(ctx context.Context, drives []guestfs.Drive) error {
	owner, err := lookUpAccount()
	if err != nil {
		return err
	}
	socketsDir, err := owner.makeDir(ctx, os.TempDir())
	if err != nil {
		return err
	}
	defer socketsDir.Remove()
	overlaysDir, err := owner.makeDir(ctx, memoryDir)
	if err != nil {
		return err
	}
	defer overlaysDir.Remove()
	sockets := socketsDir.Path
	overlays := overlaysDir.Path
	if err := os.MkdirAll(cacheDir, 0o700); err != nil {
		return err
	}
	shared, err := owner.share(drives, sockets)
	if err != nil {
		return err
	}
	kernel, err := owner.shareKernel("/", sockets)
	if err != nil {
		return err
	}
	if err := errors.Join(owner.give(sockets), owner.give(overlays), owner.give(cacheDir)); err != nil {
		return err
	}

	running, kill := context.WithCancel(ctx)
	defer kill()
	reader := exec.CommandContext(running, "/proc/self/exe")
	reader.Args = s.Argv(shared)
	reader.Dir = "/"
	reader.Env = []string{
		"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "HOME=" + sockets, "TMPDIR=" + sockets, "XDG_RUNTIME_DIR=" + sockets,
		"LIBGUESTFS_BACKEND=direct", "LIBGUESTFS_CACHEDIR=" + cacheDir, "LIBGUESTFS_TMPDIR=" + overlays,
	}
	reader.Env = append(reader.Env, kernel...)
	reader.SysProcAttr = &syscall.SysProcAttr{
		Credential: &owner.Credential, Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWIPC,
	}
	reader.Stdin = s.Requests
	reader.Stderr = s.Stderr
	answers, err := reader.StdoutPipe()
	if err != nil {
		return err
	}
	if err := reader.Start(); err != nil {
		return fmt.Errorf("cannot run libguestfs as user %s: %w", User, err)
	}
	err = Relay(ctx, answers, s.Client, func() error { return checkExports(ctx, drives) })
	kill()
	_ = reader.Wait() //nolint:errcheck // it has been killed
	return err
}

// checkExports returns an error if the server of a drive has died.
func checkExports(ctx context.Context, drives []guestfs.Drive) error {
	for _, d := range drives {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", d.Socket)
		if err != nil {
			return fmt.Errorf("the export of a disk has ended: %w; repeat the command", err)
		}
		conn.Close()
	}
	return nil
}

type account struct{ syscall.Credential }

// lookUpAccount returns User, with the group that may use KVM.
func lookUpAccount() (account, error) {
	found, err := user.Lookup(User)
	if err != nil {
		return account{}, api.Errorf(api.KindUnsupported, "cannot find user %s: %v; create it with 'systemd-sysusers'", User, err)
	}
	uid, badUID := strconv.ParseUint(found.Uid, 10, 32)
	gid, badGID := strconv.ParseUint(found.Gid, 10, 32)
	a := account{syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	var kvm syscall.Stat_t
	if syscall.Stat("/dev/kvm", &kvm) == nil && kvm.Gid != 0 {
		a.Groups = []uint32{kvm.Gid}
	}
	return a, errors.Join(badUID, badGID)
}

// makeDir returns a directory to give to the account. It removes those that killed sandboxes have left.
func (a account) makeDir(ctx context.Context, parent string) (tempdir.Dir, error) {
	tolerate.Log(ctx, "remove the directories of an earlier sandbox", tempdir.Sweep(parent, int(a.Uid)))
	return tempdir.Make(parent, "files")
}

func (a account) give(path string) error { return os.Chown(path, int(a.Uid), int(a.Gid)) }

// share links the sockets of drives into a directory that still belongs to root. Their own ones also have QEMU's monitor.
func (a account) share(drives []guestfs.Drive, dir string) ([]guestfs.Drive, error) {
	var shared []guestfs.Drive
	for i, d := range drives {
		link := filepath.Join(dir, "disk"+strconv.Itoa(i))
		if err := os.Link(d.Socket, link); err != nil {
			return nil, err
		}
		if err := a.give(link); err != nil {
			return nil, err
		}
		d.Socket = link
		shared = append(shared, d)
	}
	return shared, nil
}
