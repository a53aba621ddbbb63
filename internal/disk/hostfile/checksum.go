package hostfile

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"math"

	"golang.org/x/sys/unix"
)

// Checksum flushes a file and returns the SHA-256 and length of what the storage has.
func (h *FS) Checksum(ctx context.Context, f File) (sum string, size int64, err error) {
	return h.Digest(ctx, f, sha256.New())
}

// Digest is Checksum with another hash function.
func (h *FS) Digest(ctx context.Context, f File, hash hash.Hash) (sum string, size int64, err error) {
	err = h.Use(ctx, f, func(open *Handle) (err error) {
		if err := open.Sync(); err != nil {
			return err
		}
		open.Advise(unix.FADV_DONTNEED)
		size, err = io.CopyBuffer(hash, f.content(open, 0, math.MaxInt64), make([]byte, min(max(f.Size, 64<<10), Chunk)))
		return err
	})
	return hex.EncodeToString(hash.Sum(nil)), size, err
}
