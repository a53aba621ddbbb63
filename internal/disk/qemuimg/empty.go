package qemuimg

import (
	"context"
	"errors"
	"io"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/storage"
)

// writeTimeout bounds the writing of an empty image.
const writeTimeout = 2 * time.Minute

// errNeedsQEMU means that nothing was written, and that qemu-img must create an image or say why it cannot.
var errNeedsQEMU = errors.New("only qemu-img can create the image")

// OpenDevice is Tool.OpenVolume for a real host. It refuses anything but a block device.
func OpenDevice(path string) (*os.File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Mode().Type() != os.ModeDevice {
		return nil, unix.ENOTBLK
	}
	return directio.Open(path, os.O_WRONLY)
}

// encodeEmpty returns the clusters of an empty image, unless it is encrypted or has unusual options.
func encodeEmpty(spec ImageSpec, options []string) (image []byte, ok bool) {
	empty := qcow2.Empty{Size: spec.Size, Cluster: storage.ClusterSize(options), Backing: spec.Backing, BackingFormat: spec.BackingFormat}
	for _, option := range options {
		switch option {
		case storage.OptionSubclusters:
			empty.Subclusters = true
		case storage.OptionV2, "cluster_size=" + strconv.FormatInt(empty.Cluster, 10): // version 2 is never created
		default:
			return nil, false
		}
	}
	if spec.Encrypted {
		return nil, false
	}
	return empty.Encode()
}

// writeEmpty creates an image on a volume without starting a program.
func (q Tool) writeEmpty(ctx context.Context, path string, spec ImageSpec, options []string) error {
	image, ok := encodeEmpty(spec, options)
	if !ok || q.OpenVolume == nil {
		return errNeedsQEMU
	}
	_, err := directio.Await(context.WithoutCancel(ctx), writeTimeout, func(context.Context) (none struct{}, _ error) {
		volume, err := q.OpenVolume(path)
		if err != nil {
			return none, errNeedsQEMU
		}
		err = writeImage(volume, image)
		return none, errors.Join(err, volume.Close())
	})
	return err
}

// writeImage replaces the start of a volume. The header comes last, so that a crash cannot leave it with the volume's earlier data as its
// tables. Nothing refers to the data behind the tables.
func writeImage(volume *os.File, image []byte) error {
	size, err := volume.Seek(0, io.SeekEnd)
	if err != nil || size < int64(len(image)) || lockOutQEMU(volume) != nil {
		return errNeedsQEMU
	}
	return directio.WithBuffer(len(image), func(buffer []byte) error {
		first := buffer[:directio.Block]
		if len(image) > len(first) {
			copy(buffer[len(first):], image[len(first):])
		}
		if err := writeDurably(volume, buffer); err != nil {
			return err
		}
		copy(first, image)
		return writeDurably(volume, first)
	})
}

func writeDurably(volume *os.File, data []byte) error {
	if _, err := volume.WriteAt(data, 0); err != nil {
		return err
	}
	return volume.Sync()
}

// lockOutQEMU fails if a QEMU on this host has the volume open, and keeps any from opening it until it is closed. QEMU locks single
// bytes from 100 and from 200 on; see RAW_LOCK_PERM_BASE in its block/file-posix.c.
func lockOutQEMU(volume *os.File) error {
	return unix.FcntlFlock(volume.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 100, Len: 200})
}
