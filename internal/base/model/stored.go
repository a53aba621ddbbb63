package model

import (
	"path/filepath"
	"slices"
	"strings"
)

// The catalogue of what virtlvm stores: stored_tags.go, stored_sections.go and stored_files.go declare each item once. The code
// takes its names and versions from there, and make docs generates docs/development/formats.md. testdata/stored.txt freezes
// what a release has stored.

// Release is the version of virtlvm that first stored an item.
type Release string

const (
	dev595     Release = "0.1.0-dev-595"
	dev921     Release = "0.1.0-dev-921"
	dev1070    Release = "0.1.0-dev-1070"
	release0_2 Release = "0.2.0"
	release0_3 Release = "0.3.0"
	release0_4 Release = "0.4.0"
	release0_5 Release = "0.5.0"
	release0_6 Release = "0.6.0"
	release0_7 Release = "0.7.0"
)

// StartEffect says what an item does to the start of a guest, and is empty if nothing. An effect that depends on more than the
// item itself is a text of its own.
type StartEffect string

// The effects of the tags that make a volume unusable by themselves.
const (
	RefusesAnyUse         StartEffect = "Refused"
	RefusesUnlessReadOnly StartEffect = "Refused, except as a read-only disk"
	RefusesWrites         StartEffect = "Refused, except as a backing image or read-only disk"
)

// Place is what has an item.
type Place string

// The places of tags, sections and files.
const (
	OnVolume Place = "volume"
	OnVG     Place = "volume group"
	// OnRecord is the volume of a guest's record for a tag, and its content for a section.
	OnRecord        Place = "guest record"
	OnClusterRecord Place = "cluster record"
	InStateDir      Place = "/var/lib/virtlvm"
	InRunDir        Place = "/run/virtlvm"
)

// Tag is a kind of LVM tag. It is its Name, followed by a value if that ends with "=".
type Tag struct {
	Name string
	// Value shows the format of the value. A leading number is the version of that format.
	Value   string
	On      Place
	Since   Release
	Meaning string // in Markdown, with links relative to docs/development
	AtStart StartEffect
	// Inherited is set if a volume that takes the place of another gets the tag unchanged, like those of an administrator.
	Inherited bool
}

// Document is a section of a record, or a local file or directory.
type Document struct {
	Name  string // in its place
	In    Place
	Since Release
	// Version is the field "version" of a JSON document. Without one, it is 0 and Format describes the content.
	Version int
	Format  string
	Meaning string // as in Tag
	AtStart StartEffect
}

var (
	tags      []Tag
	documents []Document
)

// declareTag returns the name of the tag.
func declareTag(t Tag) string {
	tags = append(tags, t)
	return t.Name
}

func declare(d Document) Document {
	documents = append(documents, d)
	return d
}

// Tags returns all kinds of tags.
func Tags() []Tag { return slices.Clone(tags) }

// Documents returns all sections and local files.
func Documents() []Document { return slices.Clone(documents) }

// IsInherited reports whether a volume that takes the place of another gets one of its tags unchanged. That holds for the tags of
// an administrator, but not for those of a later release.
func IsInherited(tag string) bool {
	for _, t := range tags {
		hasValue := strings.HasSuffix(t.Name, "=")
		if tag == t.Name || (hasValue && strings.HasPrefix(tag, t.Name)) {
			return t.Inherited
		}
	}
	return !strings.HasPrefix(tag, "virtlvm.")
}

// Path returns the path of a file or directory, given the configured state or runtime directory.
func (d Document) Path(dir string) string { return filepath.Join(dir, d.Name) }
