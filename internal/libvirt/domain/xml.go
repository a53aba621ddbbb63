package domain

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
)

// Document limits, which bound memory and stack use. Domains with hundreds of disks stay far below them.
const (
	maxBytes      = 32 << 20
	maxNesting    = 512
	maxElements   = 200_000
	maxAttributes = 400_000
)

// document reads one XML document. Libvirt writes UTF-8 without a document type; a
// document with one could define entities, and is refused.
type document struct {
	raw     *xml.Decoder // tokenizer; tracks the position
	dec     *xml.Decoder // matches tags, fed by Token below
	nesting int
}

func newDocument(doc []byte) (*document, error) {
	switch {
	case len(doc) > maxBytes:
		return nil, fmt.Errorf("the document is too large (%d bytes, limit %d)", len(doc), maxBytes)
	case len(bytes.TrimSpace(doc)) == 0:
		return nil, errors.New("the document is empty")
	case !utf8.Valid(doc):
		return nil, errors.New("the document is not valid UTF-8")
	}
	if err := limit.XML(doc, maxElements, maxAttributes); err != nil {
		return nil, fmt.Errorf("the document %w", err)
	}
	d := &document{raw: xml.NewDecoder(bytes.NewReader(doc))}
	d.dec = xml.NewTokenDecoder(d)
	return d, nil
}

// Token supplies the tokens of dec. It also sees those that a library decodes, so the limits apply everywhere.
func (d *document) Token() (xml.Token, error) {
	t, err := d.raw.RawToken()
	switch t.(type) {
	case xml.StartElement:
		if d.nesting++; d.nesting > maxNesting {
			return nil, fmt.Errorf("elements are nested more than %d levels deep", maxNesting)
		}
	case xml.EndElement:
		d.nesting--
	case xml.Directive:
		return nil, errors.New("document types and entities are not accepted")
	}
	return t, err
}

// root calls read for the root element. Only white space, comments and processing instructions may surround it.
func (d *document) root(read func(xml.StartElement) error) error {
	seen := false
	for {
		t, err := d.dec.Token()
		switch {
		case errors.Is(err, io.EOF) && seen:
			return nil
		case errors.Is(err, io.EOF):
			return errors.New("the document has no root element")
		case err != nil:
			return d.at(err)
		}
		switch t := t.(type) {
		case xml.StartElement:
			if seen {
				return fmt.Errorf("the document has a second root element, <%s>", t.Name.Local)
			}
			seen = true
			if err := read(t); err != nil {
				return d.at(err)
			}
		case xml.CharData:
			if len(bytes.TrimSpace(bytes.TrimPrefix(t, []byte("\ufeff")))) > 0 {
				return errors.New("the document has text outside the root element")
			}
		}
	}
}

// children calls read for each child of the current element. It skips namespaced extensions, except for
// <qemu:commandline>.
func (d *document) children(read func(xml.StartElement) error) error {
	for {
		t, err := d.dec.Token()
		if err != nil {
			return err
		}
		switch t := t.(type) {
		case xml.StartElement:
			if t.Name.Space != "" && t.Name != (xml.Name{Space: qemuNamespace, Local: "commandline"}) {
				err = d.dec.Skip()
			} else {
				err = read(t)
			}
			if err != nil {
				return err
			}
		case xml.EndElement:
			return nil
		}
	}
}

// at adds the line number, which dec does not track, to a syntax error.
func (d *document) at(err error) error {
	var syntax *xml.SyntaxError
	if !errors.As(err, &syntax) {
		return err
	}
	number, _ := d.raw.InputPos()
	return fmt.Errorf("line %d: %s", number, api.OneLine(syntax.Msg))
}
