package hostfile

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Checksum flushes a file and returns the SHA-256 and length of what the storage has. It has no deadline, so it is
// meant for jobs.
func (h *FS) Checksum(ctx context.Context, f File) (sum string, size int64, err error) {
	return h.Digest(ctx, f, sha256.New())
}

// Digest is Checksum with another hash function.
func (h *FS) Digest(ctx context.Context, f File, hash hash.Hash) (sum string, size int64, err error) {
	const chunk = 32 << 20
	err = h.withOpen(f, os.O_RDONLY, func(open *os.File) error {
		if err := open.Sync(); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EROFS) {
			return err
		}
		_ = unix.Fadvise(int(open.Fd()), 0, 0, unix.FADV_DONTNEED)
		for ctx.Err() == nil {
			n, err := io.Copy(hash, f.content(open, size, chunk))
			_ = unix.Fadvise(int(open.Fd()), f.Member.Offset+size, n, unix.FADV_DONTNEED)
			if size += n; err != nil || n < chunk {
				return err
			}
		}
		return nil
	})
	if ctx.Err() != nil {
		return "", 0, ctx.Err()
	}
	return hex.EncodeToString(hash.Sum(nil)), size, describe("read", f.Path, err)
}
