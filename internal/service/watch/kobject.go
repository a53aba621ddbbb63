package watch

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// kernelGroup is the kernel's multicast group. udev uses group 2.
const kernelGroup = 1

// bufferSize holds several thousand events. Activating a VG generates several per volume.
const bufferSize = 4 << 20

// Open subscribes to kernel uevents (NETLINK_KOBJECT_UEVENT in netlink(7)). It needs no privileges, but
// only root can force the full buffer size.
func Open() (Socket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return nil, fmt.Errorf("cannot subscribe to kernel uevents: %w", err)
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferSize) != nil {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, bufferSize) //nolint:errcheck // an overflow is reported as ENOBUFS
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: kernelGroup}); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("cannot subscribe to kernel uevents: %w", err)
	}
	return &uevents{os.NewFile(uintptr(fd), "uevents")}, nil
}

// uevents is a Socket of the kernel.
type uevents struct{ file *os.File }

func (s *uevents) Receive(buf []byte) (n int, sender, groups uint32, err error) {
	conn, err := s.file.SyscallConn()
	if err != nil {
		return 0, 0, 0, err
	}
	var from unix.Sockaddr
	var failed error
	err = conn.Read(func(fd uintptr) bool {
		n, from, failed = unix.Recvfrom(int(fd), buf, 0)
		return failed != unix.EAGAIN
	})
	if err == nil {
		err = failed
	}
	if err != nil {
		return 0, 0, 0, err
	}
	address, ok := from.(*unix.SockaddrNetlink)
	if !ok {
		return 0, 0, 0, fmt.Errorf("the message has no sender")
	}
	return n, address.Pid, address.Groups, nil
}

func (s *uevents) Close() error { return s.file.Close() }
