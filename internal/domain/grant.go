package domain

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// GrantNamespace is the XML namespace of our element in a domain's <metadata>.
const GrantNamespace = "urn:virtlvm:1"

// Grant is the mark of a live migration: the destination's `migrate` hook puts it into
// the domain's metadata, and only a `prepare` that carries it belongs to that migration
// and not to a plain start at the same moment.
type Grant struct {
	ID   string // made by the source
	From string // the source host's name
}

// GrantOf finds the grant in a <domain> document, as a hook gets it. Old grants can stay
// behind in definitions: one is good only if its source says so.
func GrantOf(doc []byte) (Grant, bool, error) {
	m, err := locateMetadata(doc)
	if err != nil {
		return Grant{}, false, err
	}
	return m.grant, len(m.grants) > 0, nil
}

// grantElement spells out its namespace prefix, which encoding/xml cannot be asked to choose.
type grantElement struct {
	XMLName   xml.Name `xml:"virtlvm:grant"`
	Namespace string   `xml:"xmlns:virtlvm,attr"`
	ID        string   `xml:"id,attr"`
	From      string   `xml:"from,attr"`
}

type metadataElement struct {
	XMLName xml.Name `xml:"metadata"`
	Grant   grantElement
}

// WithGrant returns the document with g as its only grant. Everything else is preserved byte for byte.
func WithGrant(doc []byte, g Grant) ([]byte, error) {
	m, err := locateMetadata(doc)
	if err != nil {
		return nil, err
	}
	grant := grantElement{Namespace: GrantNamespace, ID: g.ID, From: g.From}
	var content any = metadataElement{Grant: grant}
	at := m.tag
	switch {
	case at.end == 0:
		at = span{m.afterName, m.afterName}
	case !bytes.HasSuffix(doc[:at.end], []byte("/>")):
		content, at.begin = grant, at.end
	}
	encoded, err := xml.Marshal(content)
	if err != nil {
		return nil, fmt.Errorf("cannot encode the migration grant: %w", err)
	}
	out := slices.Clone(doc)
	for _, old := range slices.Backward(m.grants) {
		out = slices.Delete(out, old.begin, old.end)
	}
	return slices.Replace(out, at.begin, at.end, encoded...), nil
}

// span is a range of bytes in a document.
type span struct{ begin, end int }

// metadataLayout locates the grants in a document, and the place for a new one.
type metadataLayout struct {
	tag       span // the first <metadata> start tag, which precedes all grants; zero if there is none
	grants    []span
	grant     Grant // the last one
	afterName int   // the offset after </name>
}

func locateMetadata(doc []byte) (metadataLayout, error) {
	var m metadataLayout
	if bytes.Contains(doc, []byte("<!DOCTYPE")) || bytes.Contains(doc, []byte("<!ENTITY")) {
		return m, errors.New("cannot read the domain's metadata: XML entities are not supported")
	}
	dec := xml.NewDecoder(bytes.NewReader(doc))
	var path []string
	isGrant := func(name xml.Name) bool {
		return m.tag.end > 0 && name.Space == GrantNamespace && strings.Join(path, "/") == "domain/metadata/grant"
	}
	for {
		begin := int(dec.InputOffset())
		token, err := dec.Token()
		at := span{begin, int(dec.InputOffset())}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return m, fmt.Errorf("cannot read the domain's metadata: %s", oneLine(err.Error()))
		}
		switch t := token.(type) {
		case xml.StartElement:
			path = append(path, t.Name.Local)
			if isGrant(t.Name) {
				m.grant, m.grants = Grant{ID: attribute(t, "id"), From: attribute(t, "from")}, append(m.grants, at)
			} else if m.tag.end == 0 && t.Name.Space == "" && strings.Join(path, "/") == "domain/metadata" {
				m.tag = at
			}
		case xml.EndElement:
			if isGrant(t.Name) {
				m.grants[len(m.grants)-1].end = at.end
			} else if strings.Join(path, "/") == "domain/name" {
				m.afterName = at.end
			}
			path = path[:len(path)-1]
		}
	}
	if m.afterName == 0 {
		return m, errors.New("cannot read the domain's metadata: missing <name> element")
	}
	return m, nil
}
