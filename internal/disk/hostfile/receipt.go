package hostfile

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// receiptLifetime exceeds the longest deadline of a command.
const receiptLifetime = 60 * 24 * time.Hour

func (h *FS) receiptPath(part File) string { return filepath.Join(h.Receipts, digest(part.Path)) }

// receipt returns the inode that a temporary file had when it was committed, or 0. Once the temporary name is gone,
// nothing else distinguishes the command's file from another one with the final name.
func (h *FS) receipt(part File) uint64 {
	text, _ := os.Readlink(h.receiptPath(part)) //nolint:errcheck // without a receipt, no file counts as the command's
	inode, _ := strconv.ParseUint(text, 10, 64) //nolint:errcheck // without a receipt, no file counts as the command's
	return inode
}

// writeReceipt stores the inode as a symbolic link, whose creation is atomic, and removes expired receipts.
func (h *FS) writeReceipt(part File, inode uint64) error {
	if err := os.MkdirAll(h.Receipts, 0o700); err != nil {
		return err
	}
	dir, err := os.Open(h.Receipts)
	if err != nil {
		return err
	}
	all, _ := dir.Readdir(0) //nolint:errcheck // old receipts then remain
	for _, old := range all {
		if path := filepath.Join(h.Receipts, old.Name()); path == h.receiptPath(part) || time.Since(old.ModTime()) > receiptLifetime {
			_ = os.Remove(path) // Symlink fails if it matters
		}
	}
	return errors.Join(os.Symlink(strconv.FormatUint(inode, 10), h.receiptPath(part)), dir.Sync(), dir.Close())
}
