package server

import (
	"net"
	"path/filepath"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// peerGroups returns the supplementary groups that the other end of a socket had when it connected (SO_PEERGROUPS, unix(7)).
func peerGroups(fd uintptr) ([]uint32, error) {
	const gidSize = 4
	size := uint32(64 * gidSize)
	for {
		groups := make([]uint32, size/gidSize)
		//nolint:gosec // x/sys has no wrapper for this option
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		switch errno {
		case 0:
			return groups[:size/gidSize], nil
		case unix.ERANGE: // size is now the required one
		default:
			return nil, errno
		}
	}
}

// opensReadWriteSocket reports whether one of the groups may use the read-write socket beside that of a connection.
func opensReadWriteSocket(conn net.Conn, groups []uint32) bool {
	var st unix.Stat_t
	err := unix.Stat(filepath.Join(filepath.Dir(conn.LocalAddr().String()), filepath.Base(api.SocketPath)), &st)
	return err == nil && st.Mode&unix.S_IWGRP != 0 && slices.Contains(groups, st.Gid)
}
