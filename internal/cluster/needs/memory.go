package needs

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/objects"
)

// note is what this host remembers of a needed object. It has nothing of the content.
type note struct {
	// WasHere means that this host has had the object. If it lacks the object now, somebody has removed it.
	WasHere bool `json:"was_here,omitempty"`
	// Disputed are the hosts that had copies when those last differed.
	Disputed []string `json:"disputed,omitempty"`
}

type storedNote struct {
	objects.Ref
	note
}

type document struct {
	Version int          `json:"version"`
	Notes   []storedNote `json:"notes"`
}

// memory has the notes, and writes their file only when they change. A reinstalled host has none, and so gets everything again.
type memory struct {
	file jsondoc.File[document]

	mu        sync.Mutex
	notes     map[objects.Ref]note // nil until the file has been read
	isUnsaved bool
}

func memoryIn(stateDir string) memory {
	return memory{file: jsondoc.File[document]{Path: model.FileNeeds.Path(stateDir), Version: model.FileNeeds.Version}}
}

// load requires m.mu.
func (m *memory) load(ctx context.Context) {
	if m.notes != nil {
		return
	}
	doc, _, err := m.file.Read()
	tolerate.Log(ctx, "read which secrets and filters this host has had", err) // the guests then get what they need
	m.notes = map[objects.Ref]note{}
	for _, stored := range doc.Notes {
		m.notes[stored.Ref] = stored.note
	}
}

func (m *memory) of(ctx context.Context, ref objects.Ref) note {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load(ctx)
	return m.notes[ref]
}

func (m *memory) refs(ctx context.Context) []objects.Ref {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load(ctx)
	return slices.Collect(maps.Keys(m.notes))
}

// update changes the notes. If they cannot be stored, they still hold for this daemon, and the next update tries again.
func (m *memory) update(ctx context.Context, change func(map[objects.Ref]note)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.load(ctx)
	before := maps.Clone(m.notes)
	change(m.notes)
	maps.DeleteFunc(m.notes, func(_ objects.Ref, n note) bool { return !n.WasHere && len(n.Disputed) == 0 })
	if reflect.DeepEqual(before, m.notes) && !m.isUnsaved {
		return
	}

	doc := document{Version: model.FileNeeds.Version}
	for _, ref := range slices.SortedFunc(maps.Keys(m.notes), objects.Ref.Compare) {
		doc.Notes = append(doc.Notes, storedNote{ref, m.notes[ref]})
	}
	err := m.file.Write(doc)
	tolerate.Log(ctx, "note which secrets and filters this host has", err)
	m.isUnsaved = err != nil
}

// noteHere records that this host has some objects.
func (m *memory) noteHere(ctx context.Context, refs ...objects.Ref) {
	m.update(ctx, func(notes map[objects.Ref]note) {
		for _, ref := range refs {
			notes[ref] = note{WasHere: true, Disputed: notes[ref].Disputed}
		}
	})
}
