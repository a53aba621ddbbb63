package domain

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/model"
)

// device describes the file that a path resolves to.
type device struct {
	exists bool
	dm     bool   // a device-mapper device
	uuid   string // dm UUID, "" if it has none
	name   string // dm name
	file   bool   // a regular file in /dev, which libvirt created in place of an inactive volume
}

// lookUp follows all links in a path and returns the device.
func (r *Resolver) lookUp(path string) (device, error) {
	end, err := newTrail(r, path).end()
	if err != nil {
		return device{}, err
	}
	if kernel, ok := dmNode(end); ok {
		d, err := r.dmDevice("/sys/block/" + kernel)
		if model.DeviceIsInTransition(err) {
			return device{}, nil
		}
		return d, err
	}
	return r.node(end)
}

// dmNode recognises the kernel's name of a device-mapper device, /dev/dm-N.
func dmNode(path string) (string, bool) {
	kernel, ok := strings.CutPrefix(path, "/dev/")
	n, isDM := strings.CutPrefix(kernel, "dm-")
	if !ok || !isDM || n == "" || strings.Trim(n, "0123456789") != "" {
		return "", false
	}
	return kernel, true
}

// node inspects a file that is not a link. A block device is identified by number, because its node may come from
// mknod or be in a chroot.
func (r *Resolver) node(path string) (device, error) {
	st, err := withTimeout(&r.blocked, path, func() (unix.Stat_t, error) {
		var st unix.Stat_t
		err := unix.Lstat(r.Root+path, &st)
		return st, err
	})
	switch {
	case missing(err):
		return device{}, nil
	case err != nil:
		return device{}, fmt.Errorf("cannot access %q: %w", path, err)
	case st.Mode&unix.S_IFMT != unix.S_IFBLK:
		return device{exists: true, file: st.Mode&unix.S_IFMT == unix.S_IFREG && strings.HasPrefix(path, "/dev/")}, nil
	}
	d, err := r.dmDevice(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)))
	d.exists = true
	return d, err
}

// dmDevice reads the identity of a block device from sysfs (dm/uuid and dm/name, one
// line each; kernel's Documentation/ABI/testing/sysfs-block-dm).
func (r *Resolver) dmDevice(sys string) (device, error) {
	uuid, err := os.ReadFile(r.Root + sys + "/dm/uuid")
	if missing(err) {
		return device{}, nil
	}
	if err != nil {
		return device{}, fmt.Errorf("cannot read the identity of a device: %w", err)
	}
	name, err := os.ReadFile(r.Root + sys + "/dm/name")
	if err != nil {
		return device{}, fmt.Errorf("cannot read the identity of a device: %w", err)
	}
	return device{
		exists: true,
		dm:     true,
		uuid:   strings.TrimSpace(string(uuid)),
		name:   strings.TrimSpace(string(name)),
	}, nil
}

// exists reports whether a path exists or may exist.
func (r *Resolver) exists(path string) bool {
	end, err := newTrail(r, path).end()
	if err != nil {
		return true
	}
	d, err := r.node(end)
	return err != nil || d.exists
}
