package clients

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Connection is a socket that a libvirt daemon has accepted.
type Connection struct {
	Socket string // as /proc names it
	PID    int    // of the client, or 0 for a client on the network
}

// writeSockets are the names of the Unix sockets on which libvirt accepts changes of guests.
var writeSockets = []string{"libvirt-sock", "virtqemud-sock"}

// Connected returns the connections over which a libvirt daemon may be asked to change a guest. It looks at the daemon's end of each,
// which also reveals clients on the network and in other network namespaces.
func Connected(proc string, daemon int) ([]Connection, error) {
	all, err := readSockets(proc, daemon)
	hasExited := errors.Is(err, unix.ESRCH) || errors.Is(err, fs.ErrNotExist)
	if hasExited {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var ports []int
	for _, s := range all {
		if s.listens && s.port != 0 {
			ports = append(ports, s.port)
		}
	}
	var found []Connection
	for _, s := range all {
		isService := slices.Contains(ports, s.port) || slices.Contains(writeSockets, filepath.Base(s.path))
		if isService && !s.listens {
			found = append(found, s.Connection)
		}
	}
	return found, nil
}

// socket is a socket of another process, with its local address.
type socket struct {
	Connection
	path    string
	port    int
	listens bool
}

func readSockets(proc string, pid int) ([]socket, error) {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(process)

	dir := filepath.Join(proc, strconv.Itoa(pid), "fd")
	descriptors, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var all []socket
	for _, d := range descriptors {
		target, _ := os.Readlink(filepath.Join(dir, d.Name())) //nolint:errcheck // it has been closed
		number, err := strconv.Atoi(d.Name())
		if err != nil || !strings.HasPrefix(target, "socket:") {
			continue
		}

		s, err := readSocket(process, number)
		wasClosed := errors.Is(err, unix.EBADF) || errors.Is(err, unix.ENOTSOCK)
		hasOtherFamily := errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP)
		if wasClosed || hasOtherFamily {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot examine its descriptor %d: %w", number, err)
		}
		s.Socket = target
		all = append(all, s)
	}
	return all, nil
}

func readSocket(process, number int) (socket, error) {
	fd, err := unix.PidfdGetfd(process, number, 0)
	if err != nil {
		return socket{}, err
	}
	defer unix.Close(fd)

	address, err := unix.Getsockname(fd)
	if err != nil {
		return socket{}, err
	}
	listens, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
	if err != nil {
		return socket{}, err
	}

	s := socket{listens: listens != 0}
	switch address := address.(type) {
	case *unix.SockaddrInet4:
		s.port = address.Port
	case *unix.SockaddrInet6:
		s.port = address.Port
	case *unix.SockaddrUnix:
		client, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return socket{}, err
		}
		s.path = address.Name
		s.PID = int(client.Pid)
	}
	return s, nil
}
