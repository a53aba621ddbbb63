package gate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"virtlvm/internal/libvirt/running"
)

// QEMU examines and restrains the process of a guest without libvirt. Its images are inactive from the end of a migration's
// transfer, and active again once it may write them.
type QEMU interface {
	ImagesActive(Guest) (bool, error)
	// KeepInactive makes an activation fail without harm, until release is called. That is nil if nothing is held.
	KeepInactive(Guest) (release func(), err error)
	// SleepingCPUs describes the vCPUs of a paused guest. Two results are equal only if none has run in between. It fails if one
	// is awake, and with ErrExited if the process has ended.
	SleepingCPUs(Guest) (string, error)
}

// ImageLocks implements QEMU with the byte-range locks by which QEMU excludes other local users of an image.
type ImageLocks struct {
	Proc string // the mount point of procfs
}

// ImagesActive implements QEMU.
func (l ImageLocks) ImagesActive(guest Guest) (bool, error) {
	images, err := running.New("", l.Proc).WriteLocked(guest.PID)
	return len(images) > 0, err
}

// KeepInactive implements QEMU for its block devices. It opens them through its descriptors, because it has its own /dev.
func (l ImageLocks) KeepInactive(guest Guest) (release func(), _ error) {
	dir := filepath.Join(l.Proc, strconv.Itoa(guest.PID), "fd")
	descriptors, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var locked []*os.File
	release = func() {
		for _, device := range locked {
			_ = device.Close() // it was not written
		}
	}
	for _, descriptor := range descriptors {
		device, err := excludeWriters(filepath.Join(dir, descriptor.Name()))
		if errors.Is(err, errNoBlockDevice) || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			release()
			return nil, err
		}
		locked = append(locked, device)
	}
	return release, nil
}

var errNoBlockDevice = errors.New("not a block device")

// excludeWriters locks a block device as a QEMU does that shares it with no writer (block/file-posix.c).
func excludeWriters(path string) (*os.File, error) {
	const unsharedWriteByte = 201
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Mode().Type() != fs.ModeDevice {
		return nil, errNoBlockDevice
	}

	device, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	lock := unix.Flock_t{Type: unix.F_RDLCK, Start: unsharedWriteByte, Len: 1}
	if err := unix.FcntlFlock(device.Fd(), unix.F_OFD_SETLK, &lock); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", path, err), device.Close())
	}
	return device, nil
}
