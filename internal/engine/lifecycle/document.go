package lifecycle

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"

	"virtlvm/internal/domain"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/guests"
)

// document is what the status file of a running guest says of its domain. Most are the same at
// every look, and to read one takes a hundred times as long as its checksum.
type document struct {
	sum    [sha256.Size]byte // see ofDomain
	Domain *domain.Domain    // nobody changes it
	key    string            // see disksKey
}

func (tr *Tracker) ReadStatus(g guests.Guest) (document, error) {
	sum := sha256.Sum256(ofDomain(g.XML))
	doc := tr.guest(g.UUID).status
	if doc.sum == sum {
		return doc, nil
	}
	d, err := domain.ParseStatus(g.XML)
	if err != nil {
		return document{}, fmt.Errorf("cannot read the disks of running guest %s: %w", message.Quote(g.Name), err)
	}
	doc = document{sum: sum, Domain: d, key: disksKey(d)}
	tr.update(g.UUID, func(r *guestRecord) { r.status = doc })
	return doc, nil
}

// ofDomain returns a status file from its first element that refers to storage. The preceding content, such as the
// phase of a migration, changes often.
func ofDomain(status []byte) []byte {
	start := max(0, bytes.Index(status, []byte("<domain ")))
	for _, tag := range []string{"<backups", "<blockjobs"} {
		if i := bytes.Index(status[:start], []byte(tag)); i >= 0 {
			start = i
		}
	}
	return status[start:]
}

// disksKey tells whether the disks of a guest have changed.
func disksKey(d *domain.Domain) string {
	var b strings.Builder
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			fmt.Fprintf(&b, "%s %s\n", im.Source, im.Role)
		}
	}
	return b.String()
}
