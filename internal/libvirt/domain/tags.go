package domain

import (
	"encoding/xml"
	"slices"

	"virtlvm/internal/api"
)

// TagsNamespace is that of the <tags> element in a domain's <metadata>. Its last part is the version of the format.
const TagsNamespace = "urn:virtlvm:tags:1"

// TagsPrefix stands for TagsNamespace in the documents that virtlvm writes.
const TagsPrefix = "virtlvm-tags"

// metadata reads the content of a <metadata> element.
func (p *parser) metadata() error {
	for {
		token, err := p.doc.dec.Token()
		if _, ended := token.(xml.EndElement); ended || err != nil {
			return err
		}
		start, isElement := token.(xml.StartElement)
		switch {
		case !isElement:
		case start.Name == xml.Name{Space: TagsNamespace, Local: "tags"}:
			var found struct {
				Tags []string `xml:"tag"`
			}
			err = p.doc.dec.DecodeElement(&found, &start)
			p.out.Tags = ValidTags(found.Tags)
		default:
			err = p.doc.dec.Skip()
		}
		if err != nil {
			return err
		}
	}
}

// ValidTags sorts the tags of a document, and drops what an editor has put there that is no tag.
func ValidTags(found []string) []string {
	return api.SortedSet(slices.DeleteFunc(found, func(tag string) bool { return api.CheckTags(tag) != nil }))
}
