package rpc

import (
	"context"

	"github.com/digitalocean/go-libvirt"
)

// QEMUVersion returns the version of the installed QEMU, as major * 1,000,000 + minor * 1,000 + release.
func (v *Virt) QEMUVersion(ctx context.Context) (uint64, error) {
	return call(ctx, v, "read the version of QEMU", readSockets, (*libvirt.Libvirt).ConnectGetVersion)
}
