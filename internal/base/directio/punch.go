package directio

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// PunchHole zeroes a range of a block device, and lets a thin LUN unmap it. Unlike a discard, it guarantees zeros. It fails
// if the storage does not offload that.
func PunchHole(device *os.File, offset, length int64) error {
	size, err := device.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if offset+length > size { // the kernel would shorten the range silently
		return unix.EINVAL
	}
	return unix.Fallocate(int(device.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}
