package backupdir

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

// A share that is down can fail a read with the same error as a bad sector. A file therefore counts as damaged only if the read
// fails twice, while the directory works before and after the second attempt.

func isAny(err error, errnos ...unix.Errno) bool {
	errno, found := errors.AsType[unix.Errno](err)
	return found && slices.Contains(errnos, errno)
}

func isMediumError(err error) bool {
	return isAny(err, unix.EIO, unix.EBADMSG, unix.EUCLEAN, unix.ENODATA, unix.EILSEQ, unix.EREMOTEIO, unix.EBADE)
}

func isOutage(err error) bool {
	return isAny(err, unix.ESTALE, unix.ETIMEDOUT, unix.ENOTCONN, unix.EHOSTDOWN, unix.EHOSTUNREACH, unix.ENETDOWN, unix.ENETUNREACH,
		unix.ECONNREFUSED, unix.ECONNRESET, unix.ECONNABORTED, unix.ESHUTDOWN, unix.EAGAIN)
}

// access runs a read of a file. An outage then has api.KindUnknown, and an unreadable file is ErrDamaged, and marked.
func (r Repo) access(ctx context.Context, name string, read func() error) (err error) {
	for range 2 {
		err = read()
		if !isOutage(err) && !isMediumError(err) {
			return err
		}
		if isOutage(err) || !r.responds(ctx, name) {
			return api.WrapError(api.KindUnknown, err.Error(), err)
		}
	}
	errno, _ := errors.AsType[unix.Errno](err)
	return r.mark(ctx, name, Damaged(name, r.path(name), "it cannot be read ("+errno.Error()+")"))
}

// responds reports whether the storage itself, and not just the page cache, delivers or takes any other file.
func (r Repo) responds(ctx context.Context, except string) bool {
	const attempts = 3
	names, err := r.files(ctx)
	if err != nil {
		return false
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		isSmall := name == ManifestName(idOf(name)) || name == DefinitionName(idOf(name))
		return !isSmall || name == except
	})
	for _, name := range names[:min(len(names), attempts)] {
		f, err := r.FS.StatResolved(ctx, r.path(name))
		if err != nil {
			continue
		}
		if _, size, err := r.FS.Checksum(ctx, f); err == nil && size > 0 {
			return true
		}
	}

	probe, err := r.FS.CreateFile(ctx, hostfile.Target{Path: r.path(".probe-" + rand.Text())}, []byte("\n"))
	if err != nil {
		return false
	}
	_, _, err = r.FS.Checksum(ctx, probe)
	return errors.Join(err, r.FS.Remove(ctx, probe)) == nil
}

// readerAt makes a function an io.ReaderAt.
type readerAt func(data []byte, offset int64) (int, error)

func (read readerAt) ReadAt(data []byte, offset int64) (int, error) { return read(data, offset) }

// reader applies access to each read of an open file.
func (r Repo) reader(ctx context.Context, name string, file io.ReaderAt) io.ReaderAt {
	return readerAt(func(data []byte, offset int64) (n int, _ error) {
		err := r.access(ctx, name, func() (err error) {
			n, err = file.ReadAt(data, offset)
			return err
		})
		return n, err
	})
}

// readStart returns up to length bytes of a file.
func (r Repo) readStart(ctx context.Context, f hostfile.File, length int64) (data []byte, _ error) {
	err := r.access(ctx, filepath.Base(f.Path), func() (err error) {
		data, err = r.FS.Read(ctx, f, 0, length)
		return err
	})
	return data, err
}
