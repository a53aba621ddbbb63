package notify

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
)

// maxCA is the size limit of a target's certificates, in bytes.
const maxCA = 64 << 10

// systemBundles are the files of Debian and of Enterprise Linux.
var systemBundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"}

// onlyCertificates also keeps a private key out of the listing of the targets.
func onlyCertificates(text string) bool {
	count := 0
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return false
		}
		count++
	}
	return count > 0 && count == strings.Count(text, "-----BEGIN ") && len(text) <= maxCA
}

// trusting returns a configuration that trusts the system's certificates and a CA. It reads the system's bundle again,
// because Go keeps the first version for the life of the process.
func trusting(ca string) *tls.Config {
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	for _, path := range systemBundles {
		bundle, _ := os.ReadFile(path) //nolint:errcheck // a host has one of them
		pool.AppendCertsFromPEM(bundle)
	}
	pool.AppendCertsFromPEM([]byte(ca))
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}
}
