package gueststate

import (
	"slices"

	"golang.org/x/sys/unix"
)

// Local reports whether a file is certainly on a type of file system that only one host mounts.
func Local(path string) bool {
	const zfs = 0x2fc12fc1
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && slices.Contains([]int64{
		unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfs,
	}, st.Type)
}
