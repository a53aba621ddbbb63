package placement

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

// Mark records that this host is drained, and which guests a drain has sent away.
type Mark struct {
	Version int `json:"version"`
	// Drained is when the host was taken out of placement; zero if it is in service.
	Drained time.Time `json:"drained,omitzero"`
	// Guests are recorded before they migrate, and remain until a restore has dealt with them.
	Guests []Moved `json:"guests,omitempty"`
	// Return is the boot ID of the shutdown that has sent them away. The next boot takes them back.
	Return string `json:"return,omitempty"`
}

// Add records a guest, in place of an earlier entry for it.
func (m *Mark) Add(g Moved) {
	m.Guests = append(slices.DeleteFunc(m.Guests, func(old Moved) bool { return old.UUID == g.UUID }), g)
}

// Moved is a guest that a drain has sent away, or was about to.
type Moved struct {
	Name string `json:"name"`
	UUID string `json:"uuid"`
	To   string `json:"to"`
	// Temporary is set if the guest is defined on To only because of the drain.
	Temporary bool `json:"temporary,omitempty"`
}

// MarkFile is the path of the Mark. It is kept outside the journal, so that it survives the journal's loss.
// The empty path is a host that is never drained.
type MarkFile string

// MarkIn returns the MarkFile of a state directory.
func MarkIn(stateDir string) MarkFile { return MarkFile(model.FileDrained.Path(stateDir)) }

func (f MarkFile) file() jsondoc.File[Mark] {
	return jsondoc.File[Mark]{Path: string(f), Version: model.FileDrained.Version}
}

// Read returns the mark, which is zero if the host was never drained. After an error, treat the host as drained.
func (f MarkFile) Read() (Mark, error) {
	m, _, err := f.file().Read()
	if errors.Is(err, jsondoc.ErrNewer) {
		return Mark{}, fmt.Errorf("the host counts as drained: %w", err)
	}
	if err != nil {
		return Mark{}, fmt.Errorf("the host counts as drained: %w; remove the file to return the host to service", err)
	}
	return m, nil
}

// Drained reports whether the host is out of placement.
func (f MarkFile) Drained() bool {
	m, err := f.Read()
	return err != nil || !m.Drained.IsZero()
}

// Write replaces the mark atomically and durably.
func (f MarkFile) Write(m Mark) error {
	m.Version = model.FileDrained.Version
	return f.file().Write(m)
}
