package san

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// OnContainerHost declares that this process runs on a container host. Open counts then come from the host's
// processes, and changes of devices send uevents. The counts are read once, which suits a program that soon ends.
func (s *SAN) OnContainerHost() { s.openDevices = sync.OnceValue(openDevices) }

// openDevices counts the descriptors of each block device.
func openDevices() map[uint64]int {
	counts := map[uint64]int{}
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, path := range descriptors {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, "/dev/") {
			counts[deviceNumber(path)]++
		}
	}
	delete(counts, 0)
	return counts
}

// deviceNumber returns the number of the block device at a path, or 0.
func deviceNumber(path string) uint64 {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return 0
	}
	return st.Rdev
}

// announce has the kernel send a uevent in the host's network namespace (uevent_net_rcv in lib/kobject_uevent.c).
// Events are hints, so a failure is ignored.
func (s *SAN) announce(action string, d *device) {
	if s.openDevices == nil {
		return
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	event := fmt.Sprintf("%[1]s@/devices/virtual/block/dm-%[2]d\x00ACTION=%[1]s\x00SUBSYSTEM=block\x00DEVNAME=dm-%[2]d\x00", action, d.Minor)
	header := unix.NlMsghdr{Len: uint32(unix.NLMSG_HDRLEN + len(event)), Type: unix.NLMSG_MIN_TYPE, Flags: unix.NLM_F_REQUEST}
	message, _ := binary.Append(nil, binary.NativeEndian, header) // it has a fixed size
	_ = unix.Sendto(fd, append(message, event...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
}
