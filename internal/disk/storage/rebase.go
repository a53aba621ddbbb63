package storage

import (
	"encoding/binary"
	"fmt"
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
