package hostfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const maxLinks = 40 // as in path_resolution(7)

// node is an O_PATH descriptor. Obtaining one has no effect on a device or FIFO.
type node struct {
	file *os.File
	unix.Stat_t
}

func openNode(dir int, name string, flags int) (*node, error) {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		return nil, err
	}
	n := &node{file: os.NewFile(uintptr(fd), name)}
	if err := unix.Fstat(fd, &n.Stat_t); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

func (n *node) fd() int             { return int(n.file.Fd()) }
func (n *node) close()              { _ = n.file.Close() }
func (n *node) is(kind uint32) bool { return n.Mode&unix.S_IFMT == kind }
func (n *node) name() string        { return descriptorName(n.fd()) }

func descriptorName(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// user is an identity for file access; nil is that of this process.
type user = *syscall.Credential

func (h *FS) qemuUser() user {
	var st unix.Stat_t
	if unix.Stat(h.QEMUDir, &st) != nil || int(st.Uid) == os.Geteuid() {
		return nil
	}
	return &syscall.Credential{Uid: st.Uid, Gid: st.Gid}
}

// as calls do with the file system identity of u.
func as(u user, do func() error) error {
	if u == nil {
		return do()
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		err := errors.Join(unix.Setfsgid(int(u.Gid)), unix.Setfsuid(int(u.Uid)))
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}

// users lists the identities that may have access to the nodes, in order of preference.
func (h *FS) users(nodes ...*node) []user {
	all := []user{nil}
	for _, n := range nodes {
		all = append(all, &syscall.Credential{Uid: n.Uid, Gid: n.Gid})
	}
	return append(all, h.qemuUser())
}

// try calls do as each user until one is not denied, and returns that user.
func try(users []user, do func() error) (u user, err error) {
	for _, u = range users {
		if err = as(u, do); !errors.Is(err, fs.ErrPermission) {
			break
		}
	}
	return u, err
}

func (h *FS) child(dir *node, name string, flags int) (n *node, err error) {
	_, err = try(h.users(dir), func() (err error) {
		n, err = openNode(dir.fd(), name, unix.O_NOFOLLOW|flags)
		return err
	})
	return n, err
}

// walk opens a path without following symbolic links. systemd's RestrictSUIDSGID rules out openat2(2).
func (h *FS) walk(path string) (*node, error) {
	at, err := openNode(unix.AT_FDCWD, cmp.Or(h.Root, "/"), unix.O_DIRECTORY)
	for name := range strings.SplitSeq(path, "/") {
		if err != nil || name == "" {
			continue
		}
		dir := at
		if at, err = h.child(dir, name, unix.O_DIRECTORY); errors.Is(err, unix.ENOTDIR) { // the flag triggers automounts
			at, err = h.child(dir, name, 0)
		}
		dir.close()
	}
	return at, err
}

// Resolve replaces the symbolic links in an absolute path. Components that do not exist are kept.
func (h *FS) Resolve(ctx context.Context, path string) (string, error) {
	return bounded(ctx, h, "access", path, func() (string, error) {
		at, rest := "/", path
		for links := 0; rest != ""; {
			var name string
			name, rest, _ = strings.Cut(rest, "/")
			next := filepath.Join(at, name)
			target, err := h.readLink(next)
			switch {
			case err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR):
				return "", err
			case target == "":
				at = next
				continue
			case filepath.IsAbs(target):
				at = "/"
			}
			if links++; links > maxLinks {
				return "", unix.ELOOP
			}
			rest = target + "/" + rest
		}
		return at, nil
	})
}

// readLink returns "" for anything but a symbolic link.
func (h *FS) readLink(path string) (string, error) {
	n, err := h.walk(path)
	if err != nil {
		return "", err
	}
	defer n.close()
	if !n.is(unix.S_IFLNK) {
		return "", nil
	}
	buf := make([]byte, unix.PathMax)
	length, err := unix.Readlinkat(n.fd(), "", buf)
	return string(buf[:max(length, 0)]), err
}

// use opens a node for I/O.
func (h *FS) use(n *node, flags int, do func(*os.File) error) error {
	_, err := try(h.users(n), func() error {
		f, err := os.OpenFile(n.name(), flags, 0)
		if err != nil {
			return err
		}
		return errors.Join(do(f), f.Close())
	})
	return err
}
