package domain

import (
	"encoding/xml"
	"strings"
)

// element is a parsed XML element. Unlike a typed decoder it retains unrecognised content and does not fail on
// values from a newer libvirt. Its lookup methods accept a nil receiver.
type element struct {
	xml.StartElement
	content  []byte
	children []*element
}

// element reads the rest of the element that start opens.
func (d *document) element(start xml.StartElement) (*element, error) {
	e := &element{StartElement: start}
	for {
		t, err := d.dec.Token()
		if err != nil {
			return nil, err
		}
		switch t := t.(type) {
		case xml.StartElement:
			child, err := d.element(t)
			if err != nil {
				return nil, err
			}
			e.children = append(e.children, child)
		case xml.CharData:
			if len(e.children) == 0 {
				e.content = append(e.content, t...)
			}
		case xml.EndElement:
			return e, nil
		}
	}
}

// all returns the descendants at a slash-separated path, in which "*" matches any name. It stays in e's namespace.
func (e *element) all(path string) []*element {
	if e == nil {
		return nil
	}
	name, rest, deeper := strings.Cut(path, "/")
	var found []*element
	for _, c := range e.children {
		switch {
		case c.Name.Space != e.Name.Space, name != "*" && name != c.Name.Local:
		case deeper:
			found = append(found, c.all(rest)...)
		default:
			found = append(found, c)
		}
	}
	return found
}

// first returns the first descendant at a path, or nil.
func (e *element) first(path string) *element {
	if found := e.all(path); len(found) > 0 {
		return found[0]
	}
	return nil
}

// get returns the value at "path", "path@attribute" or "@attribute", or "" if there is none.
func (e *element) get(query string) string {
	path, name, isAttribute := strings.Cut(query, "@")
	if path != "" {
		e = e.first(path)
	}
	switch {
	case e == nil:
		return ""
	case isAttribute:
		return attribute(e.StartElement, name)
	}
	return strings.TrimSpace(string(e.content))
}
