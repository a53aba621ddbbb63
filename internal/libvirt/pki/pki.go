// Package pki keeps the files from which QEMU takes its certificates for migrations.
//
// libvirt selects their directory when it starts (virQEMUDriverConfigSetDefaults): migrate_tls_x509_cert_dir of qemu.conf, or
// else /etc/pki/libvirt-migrate if that exists, or else the default directory, which also serves VNC, SPICE, character devices
// and NBD. QEMU reads the files at the start of each migration, and AppArmor allows that only below /etc/pki/qemu.
//
// So virtlvm has a directory of its own there, and makes /etc/pki/libvirt-migrate a link to it. A libvirt that is older than the
// link gets copies in the default directory until it restarts, unless anything else uses that. An administrator's certificates
// for migrations take precedence, and no file of an administrator is ever replaced. An edit of qemu.conf counts only from
// libvirt's next start.
package pki

import (
	"os"
	"path/filepath"
)

// The directories, on the host.
const (
	OwnDir     = "/etc/pki/qemu/virtlvm"
	Link       = "/etc/pki/libvirt-migrate"
	DefaultDir = "/etc/pki/qemu"
)

// The names that QEMU expects (crypto/tlscredsx509.h).
const (
	authoritiesFile = "ca-cert.pem"
	serverFile      = "server-cert.pem"
	serverKeyFile   = "server-key.pem"
	clientFile      = "client-cert.pem"
	clientKeyFile   = "client-key.pem"
	parametersFile  = "dh-params.pem"
	revocationsFile = "ca-crl.pem"
)

func qemuFiles() []string {
	return []string{authoritiesFile, serverFile, serverKeyFile, clientFile, clientKeyFile, parametersFile, revocationsFile}
}

// Host gives access to the files of this host. The caller serialises Install.
type Host struct {
	Root   string // precedes each path
	BootID string
}

func (h Host) path(elements ...string) string {
	return filepath.Join("/", h.Root, filepath.Join(elements...))
}

func (h Host) exists(path string) bool {
	_, err := os.Stat(h.path(path))
	return err == nil
}
