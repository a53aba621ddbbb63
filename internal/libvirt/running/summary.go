package running

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
)

// The names of libvirt's asynchronous jobs for a start or restore, and for a migration on its source and destination.
const (
	JobStart = "start"
	JobOut   = "migration out"
	JobIn    = "migration in"
)

// ReadSummary returns the State, Reason, Job and XML of one guest. It skips the rest of the status file, because the
// guest may be paused for a switchover meanwhile. After an error, the guest is zero.
func ReadSummary(dir, name string) (Guest, error) {
	doc, err := os.ReadFile(filepath.Join(dir, filepath.Base(name)+".xml"))
	if err != nil {
		return Guest{}, err
	}
	root, err := nextElement(xml.NewDecoder(bytes.NewReader(doc)))
	if err != nil {
		return Guest{}, err
	}
	// Only the <domain> element can contain XML of users.
	private, _, found := bytes.Cut(doc, []byte("<domain "))
	if root == nil || root.Name.Local != "domstatus" || !found {
		return Guest{}, fmt.Errorf("%w: no <domstatus> with a <domain>", errShape)
	}
	g := Guest{Name: name, XML: doc, State: attr(root, "state"), Reason: attr(root, "reason"), Job: Job{Type: "none", Async: "none"}}
	at := bytes.Index(private, []byte("<job "))
	if at < 0 {
		return g, nil
	}
	job, err := nextElement(xml.NewDecoder(bytes.NewReader(private[at:])))
	if err != nil {
		return Guest{}, err
	}
	if err := g.parseJob(job); err != nil {
		return Guest{}, err
	}
	return g, nil
}
