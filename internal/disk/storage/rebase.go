package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/base/directio"
)

// SetBacking changes the name of the backing image in the first cluster of a qcow2 overlay. Unlike qemu-img, it works
// on data in transit and needs no passphrase.
func SetBacking(start []byte, name string) error {
	const longestName = 1023
	h, err := ParseHeader(start, Qcow2)
	if err != nil || h.Backing == "" || h.Backing == name { // without a name, only the guest's XML declares the chain
		return err
	}
	offset, cluster := int63(start[8:]), int64(1)<<binary.BigEndian.Uint32(start[20:])
	if len(name) > longestName || offset+int64(len(name)) > min(cluster, int64(len(start))) {
		return fmt.Errorf("the backing image name %q does not fit into the qcow2 header", name)
	}
	clear(start[offset:][:len(h.Backing)])
	copy(start[offset:], name)
	binary.BigEndian.PutUint32(start[16:], uint32(len(name))) //nolint:gosec // at most longestName
	return nil
}

// RewriteBacking is SetBacking for an image on an active device that nothing has open. It is idempotent.
func RewriteBacking(ctx context.Context, path, name string) error {
	return rewriteHeader(ctx, path, func(start []byte) error { return SetBacking(start, name) })
}

// rewriteHeader lets edit change the start of an image, and stores the result durably.
func rewriteHeader(ctx context.Context, path string, edit func(start []byte) error) error {
	const largestCluster = 2 << 20
	before, err := Read(ctx, path, Range{Length: largestCluster})
	after := bytes.Clone(before)
	if err == nil {
		err = edit(after)
	}
	if err != nil || bytes.Equal(before, after) {
		return err
	}
	f, err := directio.Open(path, os.O_RDWR)
	if err != nil {
		return err
	}
	err = directio.WithBuffer(len(after), func(buffer []byte) error {
		_, err := f.WriteAt(buffer[:copy(buffer, after)], 0)
		return err
	})
	return errors.Join(err, f.Sync(), f.Close())
}
