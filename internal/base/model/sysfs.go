package model

import (
	"errors"
	"syscall"
)

// DeviceIsInTransition reports whether the read of a device-mapper attribute in sysfs has failed because the device is
// being created or removed. Nothing can have such a device open. drivers/md/dm-sysfs.c returns EIO while the device has no
// name, and EINVAL once its removal has begun; sysfs itself returns ENODEV at the end.
func DeviceIsInTransition(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENODEV)
}
