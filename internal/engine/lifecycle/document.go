package lifecycle

import (
	"bytes"
	"fmt"
	"strings"

	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Document is a parsed status file. It is cached, because parsing costs a hundred times as much as a comparison.
type Document struct {
	text   []byte         // see ofDomain
	Domain *domain.Domain // read-only
	key    string         // see disksKey
}

// ReadStatus returns the parsed status file of a guest.
func (tr *Tracker) ReadStatus(g running.Guest) (Document, error) {
	text := ofDomain(g.XML)
	doc := tr.guest(g.UUID).status
	if doc.Domain != nil && bytes.Equal(doc.text, text) {
		return doc, nil
	}
	d, err := domain.ParseStatus(g.XML)
	if err != nil {
		return Document{}, fmt.Errorf("cannot read the disks of running guest %s: %w", message.Quote(g.Name), err)
	}
	doc = Document{text: text, Domain: d, key: disksKey(d)}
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

// disksKey returns a value that changes whenever a guest's disks do.
func disksKey(d *domain.Domain) string {
	var b strings.Builder
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			fmt.Fprintf(&b, "%s %s\n", im.Source, im.Role)
		}
	}
	return b.String()
}
