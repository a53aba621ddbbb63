package prereq

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path"
	"regexp"
	"strings"
	"time"
)

// Transport is what a migration's data connections need on both hosts. It is sent to the destination.
type Transport struct {
	Network netip.Prefix `json:"network,omitzero"`
	TLS     bool         `json:"tls,omitempty"`
}

// Check returns this host's address in the network, if there is one. root is the host's file system, and its certificates
// must be valid at the given time.
func (t Transport) Check(root fs.FS, host string, at time.Time) (address netip.Addr, err error) {
	if t.TLS {
		if err := checkCertificates(root, host, at); err != nil {
			return address, fmt.Errorf("migration.tls is set, but on %s %w; see /usr/share/doc/virtlvm/how-to/tune-migration.md", host, err)
		}
	}
	if !t.Network.IsValid() {
		return address, nil
	}
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if p, _ := netip.ParsePrefix(a.String()); t.Network.Contains(p.Addr()) { //nolint:errcheck // an invalid address is in no network
			return p.Addr(), nil
		}
	}
	return address, cmp.Or(err, fmt.Errorf("%s has no address in the migration network %s; add one, or correct migration.network in virtlvm.toml", host, t.Network))
}

// tlsSetting returns the value of a TLS setting in qemu.conf that applies to migrations, or "".
func tlsSetting(conf []byte, name string) string {
	for _, scope := range []string{"migrate", "default"} {
		if m := regexp.MustCompile(`(?m)^\s*` + scope + "_tls_x509_" + name + `\s*=\s*["']?([^"'#\n]+)`).FindSubmatch(conf); m != nil {
			return strings.TrimSpace(string(m[1]))
		}
	}
	return ""
}

func checkCertificates(root fs.FS, host string, at time.Time) error {
	conf, _ := fs.ReadFile(root, "etc/libvirt/qemu.conf") //nolint:errcheck // it is optional
	dir := "/etc/pki/libvirt-migrate"
	if _, err := fs.Stat(root, dir[1:]); err != nil || regexp.MustCompile(`(?m)^\s*migrate_tls_x509_cert_dir`).Match(conf) {
		dir = path.Join("/", cmp.Or(tlsSetting(conf, "cert_dir"), "/etc/pki/qemu"))
	}
	authority, err := fs.ReadFile(root, path.Join(dir[1:], "ca-cert.pem"))
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(authority) {
		return fmt.Errorf("%s/ca-cert.pem is missing or invalid", dir)
	}
	err = checkCertificate(root, path.Join(dir, "server"), x509.VerifyOptions{Roots: roots, CurrentTime: at, DNSName: host})
	if err != nil || tlsSetting(conf, "verify") == "0" {
		return err
	}
	return checkCertificate(root, path.Join(dir, "client"), x509.VerifyOptions{Roots: roots, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
}

func checkCertificate(root fs.FS, stem string, options x509.VerifyOptions) error {
	text, _ := fs.ReadFile(root, stem[1:]+"-cert.pem") //nolint:errcheck // refused below
	block, rest := pem.Decode(text)
	if _, err := fs.Stat(root, stem[1:]+"-key.pem"); err != nil || block == nil {
		return fmt.Errorf("%s-cert.pem or its key is missing or invalid", stem)
	}
	options.Intermediates = x509.NewCertPool()
	options.Intermediates.AppendCertsFromPEM(rest)
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err == nil {
		_, err = certificate.Verify(options)
	}
	if err != nil {
		return fmt.Errorf("%s-cert.pem is not accepted: %w", stem, err)
	}
	return nil
}
