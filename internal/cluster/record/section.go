package record

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/chain"
)

// Section describes a JSON document of type T in a record.
type Section[T any] struct {
	// Document is its entry in the catalogue. Without a version, it is refused if it has unknown fields, which saving it would drop.
	model.Document
	What string // its description in messages
	// KeepsUnknown makes a change keep the fields that a later release has added; see jsondoc.Rewrite. It suits a document
	// that is edited, but not one that is replaced as a whole, where such a field would outlive its meaning.
	KeepsUnknown bool
	// New returns the document of a record that lacks the section.
	New func(Record) *T
	// Empty reports whether a document need not be stored.
	Empty func(*T) bool
}

// Snapshots is the snapshot tree of a guest.
var Snapshots = Section[chain.Tree]{
	Document: model.SectionSnapshots, What: "snapshots",
	New:   func(r Record) *chain.Tree { return chain.New(r.Name, r.UUID) },
	Empty: func(t *chain.Tree) bool { return len(t.Snapshots) == 0 && len(t.Garbage) == 0 && t.Pending == nil },
}

// Read decodes the section. After an error, it returns an empty document.
func (s Section[T]) Read(r Record) (*T, error) {
	doc := s.New(r)
	data := r.Sections[s.Name]
	if data == nil {
		return doc, nil
	}
	if err := s.decode(data, doc); err != nil {
		return s.New(r), api.Errorf(api.KindUnsupported, "cannot read the %s in %s: %v", s.What, r.Volume.Name(), err)
	}
	return doc, nil
}

func (s Section[T]) decode(data []byte, doc *T) error {
	if s.Version != 0 {
		return jsondoc.Decode(data, s.Version, doc)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(doc); err != nil {
		return fmt.Errorf("%w; if a newer version of virtlvm has written that record, upgrade this host", err)
	}
	return nil
}

// Put replaces the document, or removes an empty one, at the next Save of any section. It refuses to replace that of a
// newer release.
func (s Section[T]) Put(wr *Writer, doc *T) error {
	previous := wr.Sections[s.Name]
	if err := jsondoc.CheckVersion(previous, s.Version); errors.Is(err, jsondoc.ErrNewer) {
		return api.Errorf(api.KindUnsupported, "cannot change the %s in %s: %v", s.What, wr.Volume.Name(), err)
	}
	if s.Empty(doc) {
		delete(wr.Sections, s.Name)
		return nil
	}
	if !s.KeepsUnknown {
		previous = nil
	}
	data, err := jsondoc.Rewrite(previous, doc)
	if err != nil {
		return fmt.Errorf("cannot change the %s in %s: %w", s.What, wr.Volume.Name(), err)
	}
	wr.Sections[s.Name] = data
	return nil
}

// Save stores a document. It removes an empty one, and then a record without sections.
func (s Section[T]) Save(ctx context.Context, wr *Writer, doc *T) error {
	if err := s.Put(wr, doc); err != nil {
		return err
	}
	switch {
	case len(wr.Sections) == 0:
		return wr.RemoveIfEmpty(ctx)
	case wr.Name == wr.saved.guest() && maps.EqualFunc(wr.Sections, wr.base, bytes.Equal):
		return nil
	}
	return wr.Save(ctx)
}

// Update reads a document, and saves it unless change fails.
func (s Section[T]) Update(ctx context.Context, wr *Writer, change func(*T) error) error {
	doc, err := s.Read(wr.Record)
	if err == nil {
		err = change(doc)
	}
	if err != nil {
		return err
	}
	return s.Save(ctx, wr, doc)
}
