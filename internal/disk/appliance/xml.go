package appliance

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/base/limit"
)

// parseXML returns the root element. It builds the tree itself, because etree's cost is quadratic in the attributes of an element
// and in the pieces of a text.
func parseXML(text string) (node, error) {
	if err := limit.XML(text, maxElements, maxAttributes); err != nil {
		return node{}, exceeded(err)
	}
	dec := xml.NewDecoder(strings.NewReader(text))
	dec.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	doc := etree.NewDocument()
	tree := treeBuilder{open: &doc.Element}
	for {
		token, err := dec.RawToken()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return node{}, damagedXML(err)
		}
		if err := tree.add(token); err != nil {
			return node{}, err
		}
	}
	if tree.depth > 0 || doc.Root() == nil {
		return node{}, damagedXML(io.ErrUnexpectedEOF)
	}
	return node{read: map[part]bool{}}.visit(doc.Root()), nil
}

func damagedXML(cause error) error {
	return fmt.Errorf("is truncated or damaged (%s); copy it again from its origin", printable(cause.Error()))
}

// treeBuilder keeps the elements, their attributes, and the text before the first child of each.
type treeBuilder struct {
	open  *etree.Element
	depth int
	text  []byte // since the last tag
}

func (b *treeBuilder) add(token xml.Token) error {
	switch t := token.(type) {
	case xml.CharData:
		b.text = append(b.text, t...)
	case xml.StartElement:
		b.endText()
		return b.start(t)
	case xml.EndElement:
		if b.depth == 0 || fullName(t.Name) != b.open.FullTag() {
			return damagedXML(fmt.Errorf("unexpected </%s>", fullName(t.Name)))
		}
		b.endText()
		b.open = b.open.Parent()
		b.depth--
	}
	return nil
}

func (b *treeBuilder) start(t xml.StartElement) error {
	b.depth++
	if err := atMost(b.depth, maxDepth, "levels of XML elements"); err != nil {
		return err
	}
	if err := atMost(len(t.Attr), maxElementAttributes, "attributes in one element"); err != nil {
		return err
	}
	b.open = b.open.CreateElement(fullName(t.Name))
	for _, a := range t.Attr {
		b.open.CreateAttr(fullName(a.Name), clip(a.Value, longestValue))
	}
	return nil
}

func (b *treeBuilder) endText() {
	if text := strings.TrimSpace(string(b.text)); text != "" && len(b.open.Child) == 0 {
		b.open.CreateText(clip(text, longestValue))
	}
	b.text = b.text[:0]
}

func fullName(name xml.Name) string {
	if name.Space == "" {
		return clip(name.Local, longestName)
	}
	return clip(name.Space, longestName) + ":" + clip(name.Local, longestName)
}
