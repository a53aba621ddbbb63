package pki

import (
	"fmt"
	"io/fs"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// The permissions of others. Those of the group and of the owner are three and six bits higher.
const (
	mayRead   fs.FileMode = 0o4
	maySearch fs.FileMode = 0o1
)

// checkReadable fails if QEMU's user cannot read a file, or search a directory on the way to it. libvirt does not grant that.
func (h Host) checkReadable(file string) error {
	qemu := h.keyAccess()
	if qemu.uid == 0 {
		return nil
	}
	target, err := filepath.EvalSymlinks(h.path(file))
	if err != nil {
		return unreadable(file, err)
	}
	if isDenied(qemu, target, mayRead) {
		return fmt.Errorf("QEMU's user cannot read %s", file)
	}

	root := strings.TrimSuffix(h.path(), "/")
	for _, path := range []string{h.path(file), target} {
		for dir := filepath.Dir(path); len(dir) > len(root)+1; dir = filepath.Dir(dir) {
			if isDenied(qemu, dir, maySearch) {
				name := strings.TrimPrefix(dir, root)
				return fmt.Errorf("QEMU's user cannot enter %s to read %s (allow that with %s)", name, file, api.Advise("chmod o+x %s", name))
			}
		}
	}
	return nil
}

// isDenied reports whether QEMU's user certainly lacks a permission. An ACL that may grant it is left to QEMU.
func isDenied(qemu access, path string, permission fs.FileMode) bool {
	have, err := accessOf(path)
	switch {
	case err != nil:
		return false
	case have.uid == qemu.uid:
		return have.mode&(permission<<6) == 0
	case have.mode&permission != 0:
		return false
	case have.mode&(permission<<3) == 0: // with an ACL, this is its mask
		return true
	}
	_, noACL := unix.Getxattr(path, "system.posix_acl_access", nil)
	return noACL != nil && !mayBeMember(qemu, have.gid)
}

func mayBeMember(qemu access, gid int) bool {
	if gid == qemu.gid {
		return true
	}
	account, err := user.LookupId(strconv.Itoa(qemu.uid))
	if err != nil {
		return true
	}
	groups, err := account.GroupIds()
	return err != nil || slices.Contains(groups, strconv.Itoa(gid))
}
