package running

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestNBDUnsafe(t *testing.T) {
	const (
		qemu7  = "<qemuCaps><flag name='virtio-scsi-pci.iothread'/><flag name='iothread.thread-pool-max'/></qemuCaps>"
		qemu9  = "<qemuCaps><flag name='virtio-blk.iothread-mapping'/></qemuCaps>"
		thread = "<domain><iothreads>1</iothreads></domain>"
	)
	for status, unsafe := range map[string]bool{
		qemu7 + "<domain/>": false,
		qemu7 + thread:      true,
		qemu9 + thread:      false,
		thread:              true,
		qemu7 + "<domain><qemu:commandline><qemu:arg value='iothread,id=a'/></qemu:commandline></domain>": true,
		qemu9 + "<domain>": true,
	} {
		assert.Equal(t, unsafe, Guest{XML: []byte("<domstatus>" + status + "</domstatus>")}.NBDUnsafe(), status)
	}
}
