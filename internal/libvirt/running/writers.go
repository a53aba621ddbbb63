package running

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// writeLockByte is the byte of an image that QEMU locks while it has permission to write (block/file-posix.c).
const writeLockByte = 101

// Images is a set of files and block devices.
type Images []fs.FileInfo

// Contains compares devices by number, because QEMU has its own /dev.
func (images Images) Contains(path string) (bool, error) {
	want, err := os.Stat(path)
	return err == nil && slices.ContainsFunc(images, func(have fs.FileInfo) bool {
		return os.SameFile(have, want) || have.Mode()&want.Mode()&fs.ModeDevice != 0 && have.Sys().(*syscall.Stat_t).Rdev == want.Sys().(*syscall.Stat_t).Rdev
	}), err
}

// WriteLocked returns the images that a QEMU process has locked for writing.
func (o *Observer) WriteLocked(pid int) (images Images, err error) {
	dir := filepath.Join(o.proc, strconv.Itoa(pid))
	descriptors, err := os.ReadDir(filepath.Join(dir, "fdinfo"))
	if err != nil {
		return nil, err
	}
	for _, fd := range descriptors {
		text, err := os.ReadFile(filepath.Join(dir, "fdinfo", fd.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if !hasWriteLock(string(text)) {
			continue
		}
		image, err := os.Stat(filepath.Join(dir, "fd", fd.Name()))
		if err != nil {
			return nil, err
		}
		images = append(images, image)
	}
	return images, nil
}

// hasWriteLock reads lines such as "lock: 1: OFDLCK ADVISORY READ -1 fe:00:17 100 101" (proc_pid_fdinfo(5)).
func hasWriteLock(fdinfo string) bool {
	for line := range strings.Lines(fdinfo) {
		var ignored string
		var first, last int64
		_, err := fmt.Sscanf(line, "lock: %s OFDLCK ADVISORY READ %s %s %d %d", &ignored, &ignored, &ignored, &first, &last)
		if err == nil && first <= writeLockByte && writeLockByte <= last {
			return true
		}
	}
	return false
}
