package rpc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/wait"
)

// connectPatience is how long an attempt to connect must have gone unanswered before it is ended.
const connectPatience = time.Second

// StopConnecting fails the TCP connections that a process tries to open and that nobody answers. Neither QEMU nor libvirt can
// interrupt such an attempt, which the kernel gives up after two minutes. It touches no established connection.
func (v *Virt) StopConnecting(ctx context.Context, pid int) error {
	sockets, err := connectingSockets(pid)
	defer func() {
		for _, socket := range sockets {
			_ = unix.Close(socket)
		}
	}()
	if err != nil {
		return fmt.Errorf("cannot examine the connections of process %d: %w", pid, err)
	}
	if len(sockets) == 0 {
		return nil
	}
	if !wait.Sleep(ctx, connectPatience) {
		return ctx.Err()
	}

	for _, socket := range sockets {
		if !isConnecting(socket) {
			continue
		}
		if err := unix.Shutdown(socket, unix.SHUT_RDWR); err != nil && !errors.Is(err, unix.ENOTCONN) {
			return fmt.Errorf("cannot end a connection of process %d: %w", pid, err)
		}
	}
	return nil
}

// StopLibvirtConnecting is StopConnecting for libvirt's daemon, which itself opens the connection of a migration that has only one.
func (v *Virt) StopLibvirtConnecting(ctx context.Context) error {
	daemons := []string{"libvirtd", "virtqemud"}
	i := slices.IndexFunc(daemons, v.running)
	if i < 0 {
		return nil
	}
	text, err := os.ReadFile(filepath.Join(filepath.Dir(v.o.Dir), daemons[i]+".pid"))
	if err != nil {
		return fmt.Errorf("cannot identify %s: %w", daemons[i], err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return fmt.Errorf("cannot identify %s: %w", daemons[i], err)
	}
	return v.StopConnecting(ctx, pid)
}

// connectingSockets returns duplicates of those sockets of a process that await the answer to their SYN. The caller closes
// them, also after an error.
func connectingSockets(pid int) (sockets []int, err error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(process) }()

	dir := fmt.Sprintf("/proc/%d/fd", pid)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		target, err := os.Readlink(filepath.Join(dir, entry.Name()))
		if err != nil || !strings.HasPrefix(target, "socket:") { // it may have been closed meanwhile
			continue
		}
		number, err := strconv.Atoi(entry.Name())
		if err != nil {
			return sockets, err
		}
		socket, err := unix.PidfdGetfd(process, number, 0)
		switch {
		case errors.Is(err, unix.EBADF):
		case err != nil:
			return sockets, err
		case isConnecting(socket):
			sockets = append(sockets, socket)
		default:
			_ = unix.Close(socket)
		}
	}
	return sockets, nil
}

func isConnecting(socket int) bool {
	info, err := unix.GetsockoptTCPInfo(socket, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.State == unix.BPF_TCP_SYN_SENT
}
