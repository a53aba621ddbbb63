package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"
)

// Chain is a certificate, followed by any intermediate ones, in DER.
type Chain [][]byte

// Installed is what QEMU would use for a migration now.
type Installed struct {
	Dir string
	// Managed is set if virtlvm has issued the certificates.
	Managed bool
	// VerifiesClients is false if qemu.conf lets a destination accept any source. Client can then be empty.
	VerifiesClients bool
	Server, Client  Chain

	authorities []*x509.Certificate
}

// Inspect reads the files that QEMU would use. It fails if they are incomplete, but does not verify them.
func (h Host) Inspect() (Installed, error) {
	reading, err := h.readConfiguration()
	if err != nil {
		return Installed{}, err
	}
	in, err := h.inspect(reading.InEffect)
	if err != nil && reading.InEffect != reading.InFile {
		reason := fmt.Sprintf("has not read the present %s, and with its earlier settings, %v", confFile, err)
		if _, isRestart := errors.AsType[*RestartError](err); !isRestart {
			return Installed{}, &RestartError{Daemon: reading.daemon, reason: reason}
		}
	}
	return in, err
}

func (h Host) inspect(conf settings) (Installed, error) {
	dir, err := h.dirInEffect(conf)
	if err != nil {
		return Installed{}, err
	}
	in := Installed{Dir: dir, Managed: originOf(h.path(dir, serverFile)) == ours, VerifiesClients: conf.verifiesClients()}

	in.authorities, err = h.readAuthorities(path.Join(dir, authoritiesFile))
	if err != nil {
		return Installed{}, err
	}
	in.Server, err = h.readPair(path.Join(dir, serverFile), path.Join(dir, serverKeyFile))
	if err != nil {
		return Installed{}, err
	}
	if !in.VerifiesClients && !h.exists(path.Join(dir, clientFile)) {
		return in, nil
	}
	in.Client, err = h.readPair(path.Join(dir, clientFile), path.Join(dir, clientKeyFile))
	if err != nil {
		return Installed{}, err
	}
	return in, nil
}

// RestartError means that libvirt has not yet seen the directory with the certificates.
type RestartError struct {
	Daemon string
	reason string // if it is an edit of qemu.conf
}

func (e *RestartError) Error() string {
	if e.reason != "" {
		return e.Daemon + " " + e.reason
	}
	return e.Daemon + " was started before " + Link + " existed, and its default directory of certificates has other uses"
}

// dirInEffect returns the directory that the running libvirt names to QEMU.
func (h Host) dirInEffect(conf settings) (string, error) {
	if dir := conf.migrationDir(); dir != "" {
		return dir, nil
	}
	if !h.exists(Link) {
		return conf.defaultDir(), nil
	}
	if h.provider(conf) == byDefaultDirectory { // the link leads there too
		return conf.defaultDir(), nil
	}

	older, err := h.olderLibvirt()
	if err != nil {
		return "", err
	}
	if older == "" {
		return Link, nil
	}
	if h.provider(conf) == byVirtlvm && h.defaultDirIsUnused(conf) {
		return DefaultDir, nil
	}
	return "", &RestartError{Daemon: older}
}

// readChain returns the certificates in a file, and its text.
func (h Host) readChain(file string) (Chain, []byte, error) {
	text, err := os.ReadFile(h.path(file))
	if err != nil {
		return nil, nil, unreadable(file, err)
	}
	if err := h.checkReadable(file); err != nil {
		return nil, nil, err
	}
	var chain Chain
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" { // the file may also have the key
			chain = append(chain, block.Bytes)
		}
	}
	if len(chain) == 0 {
		return nil, nil, fmt.Errorf("%s has no certificate", file)
	}
	return chain, text, nil
}

func unreadable(file string, err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s is missing", file)
	}
	return err
}

func (h Host) readAuthorities(file string) ([]*x509.Certificate, error) {
	chain, _, err := h.readChain(file)
	if err != nil {
		return nil, err
	}
	authorities, err := chain.parse()
	if err != nil {
		return nil, fmt.Errorf("%s is invalid: %w", file, err)
	}
	return authorities, nil
}

// readPair returns the certificates in a file, if QEMU can use them with the key in another.
func (h Host) readPair(file, keyFile string) (Chain, error) {
	chain, text, err := h.readChain(file)
	if err != nil {
		return nil, err
	}
	key, err := os.ReadFile(h.path(keyFile))
	if err != nil {
		return nil, unreadable(keyFile, err)
	}

	if err := h.checkReadable(keyFile); err != nil {
		return nil, err
	}

	if bytes.Contains(key, []byte("ENCRYPTED")) { // libvirt has the passphrase
		return chain, nil
	}
	if _, err := tls.X509KeyPair(text, key); err != nil {
		return nil, fmt.Errorf("%s is not the key of %s", keyFile, file)
	}
	return chain, nil
}

// Check fails if QEMU would reject its own files at a time.
func (in Installed) Check(at time.Time) error {
	for _, authority := range in.authorities {
		if at.Before(authority.NotBefore) || at.After(authority.NotAfter) {
			return fmt.Errorf("the authority %q in %s is valid only from %s to %s", authority.Subject.CommonName,
				path.Join(in.Dir, authoritiesFile), authority.NotBefore.Format(time.DateOnly), authority.NotAfter.Format(time.DateOnly))
		}
	}
	if err := in.verify(in.Server, x509.ExtKeyUsageServerAuth, at); err != nil {
		return fmt.Errorf("%s is not accepted: %w", path.Join(in.Dir, serverFile), err)
	}
	if in.Client == nil {
		return nil
	}
	if err := in.verify(in.Client, x509.ExtKeyUsageClientAuth, at); err != nil {
		return fmt.Errorf("%s is not accepted: %w", path.Join(in.Dir, clientFile), err)
	}
	return nil
}

// Accepts fails if QEMU would reject the certificates of another host at a time.
func (in Installed) Accepts(server, client Chain, at time.Time) error {
	if err := in.verify(server, x509.ExtKeyUsageServerAuth, at); err != nil {
		return err
	}
	if !in.VerifiesClients {
		return nil
	}
	return in.verify(client, x509.ExtKeyUsageClientAuth, at)
}

func (in Installed) verify(chain Chain, usage x509.ExtKeyUsage, at time.Time) error {
	certificates, err := chain.parse()
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	}
	for _, authority := range in.authorities {
		options.Roots.AddCert(authority)
	}
	for _, intermediate := range certificates[1:] {
		options.Intermediates.AddCert(intermediate)
	}
	_, err = certificates[0].Verify(options)
	return err
}

func (c Chain) parse() ([]*x509.Certificate, error) {
	certificates, err := x509.ParseCertificates(bytes.Join(c, nil))
	if err == nil && len(certificates) == 0 {
		return nil, errors.New("there is no certificate")
	}
	return certificates, err
}

// Name returns a name for which GnuTLS accepts a host's certificate: that of the host, if possible.
func (c Chain) Name(host string) (string, error) {
	certificates, err := c.parse()
	if err != nil {
		return "", err
	}
	own := certificates[0]
	switch {
	case own.VerifyHostname(host) == nil:
		return host, nil
	case len(own.DNSNames) > 0:
		return strings.Replace(own.DNSNames[0], "*", "host", 1), nil
	case len(own.IPAddresses) > 0:
		return own.IPAddresses[0].String(), nil
	case own.Subject.CommonName != "":
		return own.Subject.CommonName, nil
	}
	return "", errors.New("it names no host")
}
