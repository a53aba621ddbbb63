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
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/wait"
)

// connectPatience is how long a connection must have gone unanswered before it is dropped.
const connectPatience = time.Second

// libvirt's default ports for migrations.
const (
	firstMigrationPort = 49152
	lastMigrationPort  = 49215
)

// DropUnanswered fails the TCP connections of a process that nobody answers: those that it is opening, and those to the ports of
// migrations. They can block QEMU's monitor or libvirt, and the kernel gives up only after 2 and 15 minutes, or never if the
// process merely waits for data.
func (v *Virt) DropUnanswered(ctx context.Context, pid int) error {
	isStuck := func(socket int) bool {
		hasLostAnswer := blocksMainThread(socket, pid) && isDelivered(socket)
		return isUnanswered(socket) || hasLostAnswer
	}
	sockets, err := socketsOf(pid, isStuck)
	defer closeAll(sockets)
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
		if !isStuck(socket) {
			continue
		}
		if err := shutDown(socket, pid); err != nil {
			return err
		}
	}
	return nil
}

// DropHandshakes fails the connections of a process to the ports of migrations that have carried no more than a TLS handshake.
// QEMU waits for the answer to one for ever, even after an abort, and begins no other migration meanwhile.
func (v *Virt) DropHandshakes(pid int) error {
	sockets, err := socketsOf(pid, isInHandshake)
	defer closeAll(sockets)
	if err != nil {
		return fmt.Errorf("cannot examine the connections of process %d: %w", pid, err)
	}
	for _, socket := range sockets {
		if err := shutDown(socket, pid); err != nil {
			return err
		}
	}
	return nil
}

func isInHandshake(socket int) bool {
	const longestHandshake = 64 << 10 // bytes
	info, err := unix.GetsockoptTCPInfo(socket, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Bytes_acked+info.Bytes_received < longestHandshake && leadsToMigrationPort(socket)
}

func shutDown(socket, pid int) error {
	if err := unix.Shutdown(socket, unix.SHUT_RDWR); err != nil && !errors.Is(err, unix.ENOTCONN) {
		return fmt.Errorf("cannot end a connection of process %d: %w", pid, err)
	}
	return nil
}

func closeAll(sockets []int) {
	for _, socket := range sockets {
		_ = unix.Close(socket)
	}
}

// DropUnansweredOfLibvirt is DropUnanswered for libvirt's daemon, which itself opens the connection of a migration that has only one.
func (v *Virt) DropUnansweredOfLibvirt(ctx context.Context) error {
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
	return v.DropUnanswered(ctx, pid)
}

// StallMigration makes a process deaf on its connections to the ports of migrations, so that its writes block once the buffers
// are full. No data is lost. The caller must call resume, also after an error, and may do so repeatedly.
func (v *Virt) StallMigration(pid int) (resume func(), err error) {
	sockets, err := socketsOf(pid, leadsToMigrationPort)
	resume = sync.OnceFunc(func() {
		for _, socket := range sockets {
			_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) //nolint:errcheck // it fails if there is none
		}
		closeAll(sockets)
	})
	if err != nil {
		return resume, fmt.Errorf("cannot examine the connections of process %d: %w", pid, err)
	}

	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}}
	for _, socket := range sockets {
		if err := unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll); err != nil {
			return resume, fmt.Errorf("cannot stall a connection of process %d: %w", pid, err)
		}
	}
	return resume, nil
}

// socketsOf returns duplicates of the selected sockets of a process. The caller closes them, also after an error.
func socketsOf(pid int, selected func(socket int) bool) (sockets []int, err error) {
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
		case selected(socket):
			sockets = append(sockets, socket)
		default:
			_ = unix.Close(socket)
		}
	}
	return sockets, nil
}

func isUnanswered(socket int) bool {
	info, err := unix.GetsockoptTCPInfo(socket, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil { // it is not TCP
		return false
	}
	if info.State == unix.BPF_TCP_SYN_SENT {
		return true
	}
	return info.Retransmits > 0 && leadsToMigrationPort(socket)
}

// isDelivered reports whether the peer has acknowledged all data. Until then, a slow link explains why no answer has come.
func isDelivered(socket int) bool {
	info, err := unix.GetsockoptTCPInfo(socket, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Unacked == 0 && info.Notsent_bytes == 0
}

// blocksMainThread reports whether the main thread of a process waits for data on a connection to the port of a migration. QEMU
// performs its first TLS handshake like that, so a lost answer blocks its monitor and the guest.
func blocksMainThread(socket, pid int) bool {
	if !leadsToMigrationPort(socket) {
		return false
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", pid)) // its number and arguments, or "running"
	if err != nil {
		return false
	}
	var call, descriptor int
	if _, err := fmt.Sscanf(string(text), "%d 0x%x", &call, &descriptor); err != nil || call != unix.SYS_RECVMSG {
		return false
	}
	var awaited, own unix.Stat_t
	if unix.Stat(fmt.Sprintf("/proc/%d/fd/%d", pid, descriptor), &awaited) != nil || unix.Fstat(socket, &own) != nil {
		return false
	}
	return awaited.Ino == own.Ino
}

func leadsToMigrationPort(socket int) bool {
	kind, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil || kind != unix.SOCK_STREAM {
		return false
	}
	port := remotePort(socket)
	return firstMigrationPort <= port && port <= lastMigrationPort
}

// remotePort returns 0 for a socket that is not connected.
func remotePort(socket int) int {
	peer, _ := unix.Getpeername(socket) //nolint:errcheck // peer is then nil
	switch address := peer.(type) {
	case *unix.SockaddrInet4:
		return address.Port
	case *unix.SockaddrInet6:
		return address.Port
	}
	return 0
}
