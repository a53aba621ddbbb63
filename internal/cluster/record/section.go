package record

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/chain"
)

// Section describes a JSON document of type T in a record.
type Section[T any] struct {
	Name string
	What string // its description in messages
	// Version is the value of its field "version". A document without one is refused if it has unknown fields, which
	// saving it would drop.
	Version int
	// New returns the document of a record that lacks the section.
	New func(Record) *T
	// Empty reports whether a document need not be stored.
	Empty func(*T) bool
}

// Snapshots is the snapshot tree of a guest.
var Snapshots = Section[chain.Tree]{
	Name: "snapshots", What: "snapshots",
	New:   func(r Record) *chain.Tree { return chain.New(r.Name, r.UUID) },
	Empty: func(t *chain.Tree) bool { return len(t.Snapshots) == 0 && len(t.Garbage) == 0 && t.Pending == nil },
}

// Read decodes the section. After an error, it returns an empty document.
func (s Section[T]) Read(r Record) (*T, error) {
	doc, data := s.New(r), r.Sections[s.Name]
	if data == nil {
		return doc, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	var stored struct{ Version int }
	var err error
	if s.Version == 0 {
		decoder.DisallowUnknownFields()
	} else if err = json.Unmarshal(data, &stored); err == nil && stored.Version != s.Version {
		err = fmt.Errorf("format %d", stored.Version)
	}
	if err == nil {
		err = decoder.Decode(doc)
	}
	if err != nil {
		return s.New(r), api.Errorf(api.KindUnsupported,
			"cannot read the %s in %s (%v); if a newer version of virtlvm has written that record, upgrade this host", s.What, r.Volume.Name(), err)
	}
	return doc, nil
}

// Put replaces the document, or removes an empty one, at the next Save of any section.
func (s Section[T]) Put(wr *Writer, doc *T) (err error) {
	if delete(wr.Sections, s.Name); !s.Empty(doc) {
		wr.Sections[s.Name], err = json.Marshal(doc)
	}
	return err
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
