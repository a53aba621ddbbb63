// Package pki keeps the files from which QEMU takes its certificates for migrations.
//
// libvirt selects their directory when it starts (virQEMUDriverConfigSetDefaults): migrate_tls_x509_cert_dir of qemu.conf, or
// else /etc/pki/libvirt-migrate if that exists, or else the default directory, which also serves VNC, SPICE, character devices
// and NBD. QEMU reads the files at the start of each migration, and AppArmor allows that only below /etc/pki/qemu.
//
// So virtlvm has a directory of its own there, and makes /etc/pki/libvirt-migrate a link to it. A libvirt that is older than the
// link gets copies in the default directory until it restarts, unless anything else uses that. An administrator's certificates
// for migrations take precedence, and no file of an administrator is ever replaced.
package pki

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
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

// settings is the text of libvirt's qemu.conf, without the lines that begin with a comment.
type settings []byte

func (h Host) readSettings() (settings, error) {
	text, err := os.ReadFile(h.path("/etc/libvirt/qemu.conf"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read libvirt's settings: %w", err)
	}
	var active settings
	for line := range bytes.Lines(text) { // nearly all are comments, on which the regular expression would spend milliseconds
		if !bytes.HasPrefix(line, []byte("#")) {
			active = append(active, line...)
		}
	}
	return active, nil
}

var assignment = regexp.MustCompile(`(?m)^[ \t]*(\w+)[ \t]*=[ \t]*(?:"([^"\n]*)"|'([^'\n]*)'|(\w+))`)

// value returns the first assignment of the first of the keys that has one, or "".
func (s settings) value(keys ...string) string {
	assignments := assignment.FindAllSubmatch(s, -1)
	for _, key := range keys {
		for _, match := range assignments {
			if string(match[1]) == key {
				return string(slices.Concat(match[2], match[3], match[4]))
			}
		}
	}
	return ""
}

// migrationDir returns the directory that is configured for migrations alone, or "".
func (s settings) migrationDir() string {
	if dir := s.value("migrate_tls_x509_cert_dir"); dir != "" {
		return filepath.Clean(dir)
	}
	return ""
}

func (s settings) defaultDir() string {
	if dir := s.value("default_tls_x509_cert_dir"); dir != "" {
		return filepath.Clean(dir)
	}
	return DefaultDir
}

func (s settings) verifiesClients() bool {
	return s.value("migrate_tls_x509_verify", "default_tls_x509_verify") != "0"
}
