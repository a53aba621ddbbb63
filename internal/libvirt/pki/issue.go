package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"time"
)

// Pair is a certificate and its private key, in DER.
type Pair struct {
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"`
}

// Every certificate is valid from the start of Unix time, so that no clock can be too far behind. An authority does not expire,
// because QEMU rejects the whole list if one of them has.
func dawn() time.Time    { return time.Unix(1, 0).UTC() }
func forever() time.Time { return time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC) }

// NewAuthority creates the authority of a host.
func NewAuthority(host string) (Pair, error) {
	template := &x509.Certificate{
		// GnuTLS finds issuers by name, so the authority of a reinstalled host needs another.
		Subject:  pkix.Name{Organization: []string{"virtlvm"}, CommonName: host, SerialNumber: rand.Text()},
		NotAfter: forever(),
		KeyUsage: x509.KeyUsageCertSign,
		IsCA:     true, MaxPathLenZero: true,
	}
	return sign(template, nil, nil)
}

// Issue creates a key and a certificate with which a host is both the source and the destination of migrations.
func (p Pair) Issue(host string, until time.Time) (Pair, error) {
	authority, key, err := p.Parse()
	if err != nil {
		return Pair{}, err
	}
	template := &x509.Certificate{
		Subject:  pkix.Name{CommonName: host},
		NotAfter: until,
		// QEMU demands key encipherment even of an elliptic curve key.
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if address := net.ParseIP(host); address != nil {
		template.IPAddresses = []net.IP{address}
	} else {
		template.DNSNames = []string{host}
	}
	return sign(template, authority, key)
}

// sign creates a key and its certificate. Without an issuer, that is self-signed.
func sign(template, issuer *x509.Certificate, issuerKey *ecdsa.PrivateKey) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot generate a key: %w", err)
	}
	if issuer == nil {
		issuer = template
		issuerKey = key
	}
	template.NotBefore = dawn()
	template.BasicConstraintsValid = true

	certificate, err := x509.CreateCertificate(rand.Reader, template, issuer, &key.PublicKey, issuerKey)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot create a certificate for %s: %w", template.Subject.CommonName, err)
	}
	encoded, err := x509.MarshalECPrivateKey(key)
	return Pair{Certificate: certificate, Key: encoded}, err
}

// Parse fails unless the pair has a certificate and its key.
func (p Pair) Parse() (*x509.Certificate, *ecdsa.PrivateKey, error) {
	certificate, err := x509.ParseCertificate(p.Certificate)
	if err != nil {
		return nil, nil, err
	}
	key, err := x509.ParseECPrivateKey(p.Key)
	if err != nil {
		return nil, nil, err
	}
	if !key.PublicKey.Equal(certificate.PublicKey) {
		return nil, nil, errors.New("the key does not belong to the certificate")
	}
	return certificate, key, nil
}

// CheckAuthority fails unless QEMU will accept a certificate in its list of authorities at any time.
func CheckAuthority(der []byte) error {
	authority, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	if authority.NotBefore.After(dawn()) || authority.NotAfter.Before(forever()) {
		return errors.New("its validity is limited")
	}
	return authority.CheckSignatureFrom(authority)
}
