package diskbackup

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/disk/storage"
)

// withCipher calls use with the encryption of a disk, or with nil. QEMU does the work, with any of its ciphers: qcow2
// encrypts the data at an offset in its file as a LUKS image with the same header encrypts that offset of its payload.
// That image is a sparse file in memory.
func (j Job) withCipher(ctx context.Context, d *disk, use func(encrypt func(offset int64, data []byte) error) error) error {
	if d.keys == nil {
		return use(nil)
	}
	fd, err := unix.MemfdCreate("cipher", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	image := os.NewFile(uintptr(fd), "cipher")
	defer image.Close()
	header, invalid := storage.ParseHeader(d.keys, storage.LUKS)
	payload := header.Keys.Length
	_, err = image.Write(d.keys)
	if err := errors.Join(err, invalid, image.Truncate(payload+2*d.VirtualSize+1<<30)); err != nil {
		return err
	}
	g := newGraph()
	g.secrets["key"] = d.Encryption
	g.nodes = []args{{
		"driver": storage.LUKS, "node-name": "cipher", "key-secret": "key",
		"file": args{"driver": "file", "filename": fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd)},
	}}
	return j.open(ctx, g, func(m *storagedaemon.Monitor) {
		socket := m.Export("cipher", args{"writable": true})
		m.Then(func() error {
			c, err := nbd.Dial(ctx, nbd.Export{Socket: socket, Name: "cipher"})
			if err != nil {
				return err
			}
			defer c.Close()
			return use(func(offset int64, data []byte) error {
				if err := c.Write(offset, data); err != nil {
					return fmt.Errorf("cannot encrypt the data: %w", err)
				}
				_, err := image.ReadAt(data, payload+offset)
				return errors.Join(err, unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, payload, offset+int64(len(data))))
			})
		})
	})
}
