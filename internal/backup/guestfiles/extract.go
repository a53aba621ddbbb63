package guestfiles

import (
	"archive/tar"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

func (r *Reader) extract(q api.FilesExtractRequest, to io.Writer) error {
	if len(q.Paths) == 0 || (q.Content && len(q.Paths) > 1) {
		return api.NewError(api.KindBadRequest, "specify one path for the content of a file, or at least one for an archive")
	}
	t, err := r.mount(q.Filesystem)
	if err != nil {
		return err
	}
	if !q.Content {
		return t.writeArchive(q.Paths, to)
	}
	f, err := t.find(q.Paths[0], true)
	if err != nil {
		return err
	}
	if f, err = t.asInGuest(f); err != nil {
		return err
	}
	if f.kind() != api.FileRegular {
		return api.Errorf(api.KindBadRequest, "%q is not a regular file; write a tar archive with --to-file", q.Paths[0])
	}
	return t.copyContent(f, to)
}

func (t *tree) copyContent(f file, to io.Writer) error {
	if f.Size == 0 {
		return nil
	}
	counted := &counter{to: to}
	if err := t.Download(f.path, counted); err != nil {
		return unreadable(f.path, err)
	}
	if counted.bytes != f.Size {
		return unreadable(f.path, fmt.Errorf("it has %d bytes instead of %d", counted.bytes, f.Size))
	}
	return nil
}

type counter struct {
	to    io.Writer
	bytes int64
}

func (c *counter) Write(data []byte) (int, error) {
	n, err := c.to.Write(data)
	c.bytes += int64(n)
	return n, err
}

// writeArchive checks all paths before it writes anything. Members have their resolved paths, so none lies below a link.
func (t *tree) writeArchive(paths []api.GuestPath, to io.Writer) error {
	var tops []file
	for _, requested := range paths {
		f, err := t.find(requested, false)
		if err != nil {
			return err
		}
		if err := t.gapBelow(f.path); err != nil {
			return err
		}
		if !slices.ContainsFunc(tops, func(top file) bool { return contains(top.path, f.path) }) {
			tops = slices.DeleteFunc(tops, func(top file) bool { return contains(f.path, top.path) })
			tops = append(tops, f)
		}
	}
	a := archive{tree: t, out: tar.NewWriter(to), linked: map[inode]string{}}
	if err := a.addAll(tops); err != nil {
		return err
	}
	return a.out.Close()
}

type inode struct{ device, number int64 }

// archive writes a tar file. The appliance's own tar takes only directories, and gets their names through a shell.
type archive struct {
	*tree
	out    *tar.Writer
	linked map[inode]string // the first member of each file with several names
}

func (a archive) addAll(files []file) error {
	for _, f := range files {
		if err := a.add(f); err != nil {
			return err
		}
	}
	return nil
}

func (a archive) add(f file) error {
	f, err := a.asInGuest(f)
	if err != nil {
		return err
	}
	if f.Mode&syscall.S_IFMT == syscall.S_IFSOCK { // tar has no such type
		return nil
	}
	header, err := a.header(f)
	if err != nil {
		return unreadable(f.path, err)
	}
	if err := a.out.WriteHeader(header); err != nil {
		return unreadable(f.path, err)
	}
	switch header.Typeflag {
	case tar.TypeReg:
		return a.copyContent(f, a.out)
	case tar.TypeDir:
		entries, err := a.entries(f.path)
		if err != nil {
			return err
		}
		return a.addAll(entries)
	}
	return nil
}

func (a archive) header(f file) (*tar.Header, error) {
	attributes, err := a.Attributes(f.path)
	if err != nil {
		return nil, err
	}
	h := &tar.Header{
		Format: tar.FormatPAX, Name: cmp.Or(f.path[1:], "."), Mode: f.Mode & permissionBits, Uid: int(f.UID), Gid: int(f.GID),
		ModTime: f.modified(), PAXRecords: map[string]string{},
		Devmajor: int64(unix.Major(f.Represents)), Devminor: int64(unix.Minor(f.Represents)),
	}
	for name, value := range attributes { // as GNU tar writes them
		h.PAXRecords["SCHILY.xattr."+strings.NewReplacer("%", "%25", "=", "%3D").Replace(name)] = value
	}

	switch f.Mode & syscall.S_IFMT {
	case syscall.S_IFREG:
		a.completeRegular(h, f)
	case syscall.S_IFDIR:
		h.Typeflag = tar.TypeDir
		h.Name += "/"
	case syscall.S_IFLNK:
		h.Typeflag = tar.TypeSymlink
		h.Linkname, err = a.Target(f.path)
	case syscall.S_IFCHR:
		h.Typeflag = tar.TypeChar
	case syscall.S_IFBLK:
		h.Typeflag = tar.TypeBlock
	case syscall.S_IFIFO:
		h.Typeflag = tar.TypeFifo
	default:
		err = fmt.Errorf("it has the invalid mode %o", f.Mode)
	}
	return h, err
}

// completeRegular makes each further name of a file a hard link.
func (a archive) completeRegular(h *tar.Header, f file) {
	id := inode{f.Device, f.Inode}
	if first, found := a.linked[id]; found {
		h.Typeflag = tar.TypeLink
		h.Linkname = first
		return
	}
	if f.Links > 1 {
		a.linked[id] = h.Name
	}
	h.Typeflag = tar.TypeReg
	h.Size = f.Size
}
