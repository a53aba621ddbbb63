package hostfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/account"
)

// Permission is what a user wants to do with a file or directory.
type Permission uint32

// The permissions that Permits checks. For a directory, each includes Search.
const (
	Read   Permission = unix.R_OK
	Write  Permission = unix.W_OK
	Search Permission = unix.X_OK
)

// Permits asks the kernel whether a user could open the resolved path of f, so that groups, ACLs, the directories above it and
// an NFS server all have their say. If f has an Inode, the path must still lead to it.
func (h *FS) Permits(ctx context.Context, who account.Account, f File, wanted Permission) (bool, error) {
	return bounded(ctx, h, "access", f.Path, func() (bool, error) {
		root, err := openNode(unix.AT_FDCWD, cmp.Or(h.Root, "/"), unix.O_DIRECTORY)
		if err != nil {
			return false, err
		}
		done := make(chan error)
		go func() {
			runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
			done <- accessAs(who, root, f, wanted)
		}()
		err = <-done
		if errors.Is(err, fs.ErrPermission) {
			return false, nil
		}
		return err == nil, err
	})
}

// accessAs changes the identity of its thread for good, and closes at.
func accessAs(who account.Account, at *node, f File, wanted Permission) error {
	defer func() { at.close() }()
	if err := becomeForFiles(who); err != nil {
		return err
	}
	for name := range strings.FieldsFuncSeq(f.Path, func(r rune) bool { return r == '/' }) {
		next, err := openNode(at.fd(), name, unix.O_NOFOLLOW|unix.O_DIRECTORY) // the flag triggers automounts
		if errors.Is(err, unix.ENOTDIR) {
			next, err = openNode(at.fd(), name, unix.O_NOFOLLOW)
		}
		if err != nil {
			return err
		}
		at.close()
		at = next
	}

	if at.is(unix.S_IFLNK) || (f.Inode != 0 && at.Ino != f.Inode) {
		return errReplaced
	}
	if at.is(unix.S_IFDIR) {
		wanted |= Search
	}
	return unix.Faccessat2(at.fd(), "", uint32(wanted), unix.AT_EACCESS|unix.AT_EMPTY_PATH)
}

// becomeForFiles gives this thread alone the file access of a user. With root's ID, it loses the capabilities that override permissions.
func becomeForFiles(who account.Account) error {
	var groups []int
	for _, gid := range who.Groups {
		groups = append(groups, int(gid))
	}
	if len(groups) == 0 {
		return fmt.Errorf("uid %d has no group", who.UID)
	}
	if err := errors.Join(unix.Setgroups(groups), unix.Setfsgid(groups[0]), unix.Setfsuid(int(who.UID))); err != nil {
		return err
	}

	// The last two calls report no failure. An invalid ID only returns the current one.
	uid, uidErr := unix.SetfsuidRetUid(-1)
	gid, gidErr := unix.SetfsgidRetGid(-1)
	if uid != int(who.UID) || gid != groups[0] {
		return errors.Join(fmt.Errorf("cannot act as uid %d", who.UID), uidErr, gidErr)
	}
	return nil
}
