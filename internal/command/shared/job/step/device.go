package step

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"virtlvm/internal/base/directio"

	"golang.org/x/sys/unix"
)

// Devices gives access to block devices. Both methods fail unless the device has the given device-mapper UUID.
type Devices interface {
	Verify(path, uuid string) error
	// Open opens a device exclusively for writing.
	Open(path, uuid string) (Device, error)
}

// Device is an open block device.
type Device interface {
	// ReadAt bypasses the page cache, so it needs a buffer of directio.
	ReadAt(into []byte, offset int64) (int, error)
	Zero(offset, length int64) error
	Discard(offset, length int64) error
	Sync() error
	Close() error
}

type blockDevices struct{ sysfs string }

// BlockDevices returns the real block devices, given the mount point of sysfs.
func BlockDevices(sysfs string) Devices { return blockDevices{sysfs} }

func (b blockDevices) Verify(path, uuid string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("cannot access %s: %w", path, err)
	}
	return b.identify(&st, path, uuid)
}

// Open checks the descriptor rather than the path, so that a concurrent rename cannot redirect the writes.
func (b blockDevices) Open(path, uuid string) (Device, error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open %s exclusively: %w", path, err)
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil {
		err = b.identify(&st, path, uuid)
	}
	if err == nil {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return blockDevice{os.NewFile(uintptr(fd), path)}, nil
}

func (b blockDevices) identify(st *unix.Stat_t, path, uuid string) error {
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return fmt.Errorf("%s is not a block device", path)
	}
	text, err := os.ReadFile(fmt.Sprintf("%s/dev/block/%d:%d/dm/uuid", b.sysfs, unix.Major(st.Rdev), unix.Minor(st.Rdev)))
	if err != nil {
		return fmt.Errorf("cannot read the device-mapper UUID of %s: %w", path, err)
	}
	if found := strings.TrimSpace(string(text)); found != uuid || uuid == "" {
		return fmt.Errorf("%s now refers to a different volume (%s, expected %s); check whether it was renamed", path, found, uuid)
	}
	return nil
}

type blockDevice struct{ *os.File }

func (d blockDevice) Zero(offset, length int64) error {
	if directio.PunchHole(d.File, offset, length) == nil {
		return nil
	}
	return d.ioctl("zero", unix.BLKZEROOUT, offset, length)
}

func (d blockDevice) Discard(offset, length int64) error {
	return d.ioctl("discard", unix.BLKDISCARD, offset, length)
}

func (d blockDevice) ioctl(verb string, request uintptr, offset, length int64) error {
	extent := [2]int64{offset, length}
	//nolint:gosec // x/sys/unix has no wrapper for ioctls that take a range
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), request, uintptr(unsafe.Pointer(&extent))); errno != 0 {
		return fmt.Errorf("cannot %s %d bytes of %s at offset %d: %w", verb, length, d.Name(), offset, errno)
	}
	return nil
}
