package domain

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Parse parses a <domain> document, as passed to a hook on stdin (libvirt's formatdomain). Errors are one line and
// include the guest name if it is available.
func Parse(doc []byte) (*Domain, error) {
	return parse(doc, "domain", func(p *parser) error {
		dom, err := p.domain()
		if err != nil {
			return err
		}
		return p.devices(dom)
	})
}

// errEnough stops parsing early.
var errEnough = errors.New("parsing stopped early")

// UUID parses a <domain> document up to its <uuid> and returns the UUID in lower case.
func UUID(doc []byte) (string, error) {
	uuid := ""
	d, err := newDocument(doc)
	if err == nil {
		err = d.root(func(xml.StartElement) error {
			return d.children(func(e xml.StartElement) error {
				if e.Name.Local != "uuid" {
					return d.dec.Skip()
				}
				return errors.Join(d.dec.DecodeElement(&uuid, &e), errEnough)
			})
		})
	}
	if normal, ok := normalUUID(uuid); ok {
		return normal, nil
	}
	if err == nil || errors.Is(err, errEnough) {
		err = errors.New("the element is missing")
	}
	return "", fmt.Errorf("cannot read the <uuid> of a document: %w", err)
}

// ParseStatus reads a status file of libvirt's QEMU driver (/run/libvirt/qemu/NAME.xml,
// root <domstatus>) and returns the live domain in it, with the backing chains and
// mirrors that libvirt has found and the images that its jobs write.
func ParseStatus(doc []byte) (*Domain, error) {
	return parse(doc, "domstatus", (*parser).status)
}

// status reads the content of a <domstatus> element.
func (p *parser) status() error {
	var dom *element
	status := &element{}
	err := p.doc.children(func(e xml.StartElement) (err error) {
		switch e.Name.Local {
		case "blockjobs", "backups":
			return p.collect(status, e)
		case "domain":
			if dom != nil {
				return errors.New("more than one <domain> element")
			}
			dom, err = p.domain()
			return err
		}
		return p.doc.dec.Skip()
	})
	if err != nil {
		return err
	}
	if dom == nil {
		return errors.New("missing <domain> element")
	}
	p.written = writtenNodes(status)
	p.out.MigrationBlockers, p.out.Power = migrationBlockers(dom), powerOf(dom)
	if err := p.devices(dom); err != nil {
		return err
	}
	return p.jobs(status)
}

// parser fills in a Domain in a single pass. It decodes only relevant elements, so unknown content elsewhere cannot
// prevent a guest from starting.
type parser struct {
	doc     *document
	out     Domain
	written []string // see writtenNodes
}

func parse(doc []byte, root string, read func(*parser) error) (*Domain, error) {
	d, err := newDocument(doc)
	if err != nil {
		return nil, fmt.Errorf("cannot read <%s> document: %w", root, err)
	}
	p := &parser{doc: d}
	err = d.root(func(e xml.StartElement) error {
		if e.Name.Space != "" || e.Name.Local != root {
			return fmt.Errorf("unexpected root element <%s>", e.Name.Local)
		}
		return read(p)
	})
	if err == nil {
		err = p.check()
	}
	switch {
	case err != nil && p.out.Name != "":
		return nil, fmt.Errorf("cannot read <%s> document of guest %q: %w", root, p.out.Name, err)
	case err != nil:
		return nil, fmt.Errorf("cannot read <%s> document: %w", root, err)
	}
	return &p.out, nil
}

// check rejects a domain without an identity, because a hold needs an owner.
func (p *parser) check() error {
	if p.out.Name == "" {
		return errors.New("missing <name> element")
	}
	if p.out.UUID == "" {
		return errors.New("missing <uuid> element")
	}
	uuid, ok := normalUUID(p.out.UUID)
	if !ok {
		return fmt.Errorf("invalid <uuid> %q", p.out.UUID)
	}
	p.out.UUID = uuid
	return nil
}

// domain reads the content of a <domain> element.
func (p *parser) domain() (*element, error) {
	dom := &element{}
	err := p.doc.children(func(e xml.StartElement) error {
		switch e.Name.Local {
		case "name":
			return p.once(e, &p.out.Name)
		case "uuid":
			return p.once(e, &p.out.UUID)
		case "metadata":
			return p.metadata()
		}
		return p.collect(dom, e)
	})
	if err != nil {
		return nil, err
	}
	p.out.CPUs, _ = strconv.Atoi(cmp.Or(dom.get("vcpu@current"), dom.get("vcpu"))) //nolint:errcheck // an absent value counts as 0
	memory, _ := strconv.ParseInt(dom.get("memory"), 10, 64)                       //nolint:errcheck // an absent value counts as 0
	p.out.Memory = MemoryBytes(memory, dom.get("memory@unit"))
	p.out.Links, p.out.Panic = linksOf(dom), panicOf(dom)
	return dom, nil
}

// MemoryBytes converts a size in one of libvirt's units, by default KiB.
func MemoryBytes(size int64, unit string) int64 {
	unit, base := strings.ToLower(cmp.Or(unit, "KiB")), int64(1024)
	if unit[1:] == "b" { // KB, MB and so on
		base = 1000
	}
	for range strings.IndexByte("bkmgtpe", unit[0]) {
		size *= base
	}
	return size
}

// collect reads an element and appends it to parent.
func (p *parser) collect(parent *element, e xml.StartElement) error {
	child, err := p.doc.element(e)
	parent.children = append(parent.children, child)
	return err
}

// once decodes an element's text verbatim, including white space, because a guest name may contain any character.
func (p *parser) once(e xml.StartElement, into *string) error {
	var text string
	if err := p.doc.dec.DecodeElement(&text, &e); err != nil {
		return err
	}
	if *into != "" {
		return fmt.Errorf("more than one <%s> element", e.Name.Local)
	}
	*into = text
	return nil
}

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Space == "" && a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

func (p *parser) add(d Disk) {
	if d.local() {
		p.out.Disks = append(p.out.Disks, d)
	}
}

// normalUUID returns a UUID in lower case, or false if s is invalid.
func normalUUID(s string) (string, bool) {
	s = strings.ToLower(strings.TrimSpace(s))
	if len(s) != 36 {
		return "", false
	}
	for i, c := range s {
		switch i {
		case 8, 13, 18, 23:
			if c != '-' {
				return "", false
			}
		default:
			if !strings.ContainsRune("0123456789abcdef", c) {
				return "", false
			}
		}
	}
	return s, true
}
