package lvm

import (
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// openCountsOfKernel is OpenCounts without a program. It fails unless the kernel answers for every device.
func (l *LVM) openCountsOfKernel() (map[string]int, error) {
	control, err := os.Open(filepath.Join(filepath.Dir(l.sysRoot), "dev/mapper/control"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }()
	devices, err := l.Devices()
	if err != nil {
		return nil, err
	}

	counts := make(map[string]int, len(devices))
	for uuid := range devices {
		counts[uuid], err = openCount(control, uuid)
		if err != nil {
			return nil, err
		}
	}
	return counts, nil
}

// openCount asks for the status of a device, which does no I/O on it. See include/uapi/linux/dm-ioctl.h in Linux.
func openCount(control *os.File, uuid string) (int, error) {
	status := unix.DmIoctl{Version: [3]uint32{unix.DM_VERSION_MAJOR}, Data_size: unix.SizeofDmIoctl}
	copy(status.Uuid[:len(status.Uuid)-1], uuid)
	//nolint:gosec // the kernel writes at most Data_size bytes
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), unix.DM_DEV_STATUS, uintptr(unsafe.Pointer(&status)))
	if errno != 0 {
		return 0, errno
	}
	return int(status.Open_count), nil
}
