//go:build e2e

package scenario

import (
	"context"
	"fmt"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

const (
	// nfsExport is the directory behind nfsShare on its server.
	nfsExport = "/var/lib/e2e-nfs"
	// nfsMount is where the clients mount it.
	nfsMount = "/mnt/e2e-nfs"
	// nfsStandIn is what container hosts mount instead.
	nfsStandIn = cluster.SharedDir + "/nfs"
)

// nfsShare exports a directory with root_squash, mounts it on the clients until the test ends, and returns the mount
// point. Only QEMU's user can write to it. The server can be one of the clients. Container hosts get a shared
// directory at the same paths instead, in which root keeps its rights.
//
//nolint:unparam // callers get the path together with the mount
func (e *env) nfsShare(server *cluster.Host, clients ...*cluster.Host) string {
	e.Helper()
	const dir = nfsMount
	cleanup := func(h *cluster.Host, command string) {
		e.Cleanup(func() {
			_, err := h.Must(context.WithoutCancel(e.ctx), command)
			assert.NoError(e, err)
		})
	}
	if e.c.Profile.Container {
		const shared = nfsStandIn
		cleanup(server, "rm -r "+shared+" "+nfsExport)
		e.must(server, "install -d -o libvirt-qemu -g libvirt-qemu "+shared+" && ln -s "+shared+" "+nfsExport)
		for _, h := range clients {
			cleanup(h, "umount -l "+dir+"; rmdir "+dir)
			e.must(h, "mkdir -p "+dir+" && mount --bind "+shared+" "+dir)
		}
		return dir
	}
	cleanup(server, "systemctl stop nfs-server; rm -rf /etc/exports.d/e2e.exports /etc/nfs.conf.d/e2e.conf "+nfsExport)
	e.must(server, fmt.Sprintf(`mkdir -p /etc/exports.d /etc/nfs.conf.d && install -d -o libvirt-qemu -g libvirt-qemu %s &&
		echo '%[1]s *(rw,root_squash,no_subtree_check)' >/etc/exports.d/e2e.exports &&
		printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/e2e.conf && systemctl restart nfs-server`, nfsExport))
	for _, h := range clients {
		cleanup(h, fmt.Sprintf("umount -fl %s; rmdir %[1]s", dir))
		// Creating a file waits for the server's grace period.
		e.must(h, fmt.Sprintf("mkdir -p %s && mount -t nfs4 %s:%s %[1]s && runuser -u libvirt-qemu -- sh -c 'touch %[1]s/ready && rm %[1]s/ready'", dir, server.Name, nfsExport))
	}
	return dir
}

// interruptShare stops the server of nfsShare until the returned function is called. Container hosts unmount the share instead, so
// that its paths are missing while open files still work.
func (e *env) interruptShare(server *cluster.Host, clients ...*cluster.Host) (resume func()) {
	e.Helper()
	if !e.c.Profile.Container {
		e.must(server, "systemctl stop nfs-server")
		return func() { e.must(server, "systemctl start nfs-server") }
	}
	for _, h := range clients {
		e.must(h, "umount -l "+nfsMount)
	}
	return func() {
		for _, h := range clients {
			e.must(h, "mount --bind "+nfsStandIn+" "+nfsMount)
		}
	}
}
