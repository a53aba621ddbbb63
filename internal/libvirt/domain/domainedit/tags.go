package domainedit

import (
	"slices"

	"github.com/beevik/etree"

	"virtlvm/internal/libvirt/domain"
)

const tagsPath = "metadata/*[namespace-uri()='" + domain.TagsNamespace + "']"

func tagsOf(root *etree.Element) (tags []string) {
	for _, e := range root.FindElements(tagsPath + "/tag") {
		tags = append(tags, e.Text())
	}
	return domain.ValidTags(tags)
}

// setTags gives a definition exactly these sorted tags, unless they are nil.
func setTags(root *etree.Element, tags *[]string) {
	if tags == nil || slices.Equal(*tags, tagsOf(root)) {
		return
	}
	if remove(root, tagsPath); len(*tags) > 0 {
		e := tagsElement(domain.TagsPrefix+":", *tags)
		e.CreateAttr("xmlns:"+domain.TagsPrefix, domain.TagsNamespace)
		child(root, "metadata").AddChild(e)
	}
	if len(at(root, "metadata").ChildElements()) == 0 {
		remove(root, "metadata")
	}
}

func tagsElement(prefix string, tags []string) *etree.Element {
	e := etree.NewElement(prefix + "tags")
	for _, tag := range tags {
		e.CreateElement(prefix + "tag").SetText(tag)
	}
	return e
}

// TagsXML returns the argument of virDomainSetMetadata, which adds the namespace.
func TagsXML(tags []string) string {
	text, _ := etree.NewDocumentWithRoot(tagsElement("", tags)).WriteToString() //nolint:errcheck // a buffer never fails
	return text
}

// WithTags returns a definition that has exactly these sorted tags.
func WithTags(definition []byte, tags []string) ([]byte, error) {
	return (&Edit{Tags: new(append([]string{}, tags...))}).Apply(definition)
}
