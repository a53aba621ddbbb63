package appliance

import (
	"context"
	"crypto/sha1" //nolint:gosec // OVF 1 prescribes it
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"regexp"
	"strings"

	"virtlvm/internal/base/limit"
	"virtlvm/internal/disk/hostfile"
)

var hashes = map[string]func() hash.Hash{"SHA1": sha1.New, "SHA256": sha256.New, "SHA512": sha512.New}

// manifestLine follows DSP0243, section 5.1. Producers differ in their spaces, and OpenSSL 3 writes SHA2-256.
var manifestLine = regexp.MustCompile(`^([\w-]+)\s*\((.+)\)\s*=\s*([[:xdigit:]]+)$`)

// Digest is an entry of a manifest. It is stored in plans and job steps.
type Digest struct {
	File      hostfile.File `json:"file"`
	Algorithm string        `json:"algorithm"`
	Sum       string        `json:"sum"`

	name string
}

func parseManifest(text string) (digests []Digest, err error) {
	if err := limit.Lines(text, maxLines); err != nil {
		return nil, exceeded(err)
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		m := manifestLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("is damaged: line %d is not of the form SHA256(FILE)= DIGEST; copy it again from its origin", i+1)
		}
		d := Digest{Algorithm: strings.NewReplacer("SHA2-", "SHA", "-", "").Replace(strings.ToUpper(m[1])), name: m[2], Sum: strings.ToLower(m[3])}
		switch newHash := hashes[d.Algorithm]; {
		case newHash == nil:
			return nil, fmt.Errorf("uses the unsupported digest %s in line %d; export the guest with SHA1, SHA256 or SHA512", m[1], i+1)
		case len(d.Sum) != 2*newHash().Size():
			return nil, fmt.Errorf("is damaged: the digest in line %d has the wrong length; copy it again from its origin", i+1)
		}
		digests = append(digests, d)
	}
	return digests, nil
}

// Verify reads the whole file. It has no deadline, so it is meant for jobs.
func (d Digest) Verify(ctx context.Context, files *hostfile.FS) error {
	newHash := hashes[d.Algorithm]
	if newHash == nil {
		return fmt.Errorf("cannot verify %s: unknown digest %q", d.File.Name(), d.Algorithm)
	}
	sum, _, err := files.Digest(ctx, d.File, newHash())
	if err != nil {
		return err
	}
	return d.compare(sum)
}

func (d Digest) verifyContent(content []byte) error {
	h := hashes[d.Algorithm]()
	h.Write(content)
	return d.compare(hex.EncodeToString(h.Sum(nil)))
}

func (d Digest) compare(sum string) error {
	if sum != d.Sum {
		return invalid("%s does not match the %s digest in its manifest, so it is damaged or was edited; copy it again from its origin, or correct the manifest", d.File.Name(), d.Algorithm)
	}
	return nil
}
