package record

import (
	"virtlvm/internal/base/model"
)

// Freezing says whether backups and snapshots may freeze the file systems of a guest.
type Freezing struct {
	Version int  `json:"version"`
	Off     bool `json:"off"`
}

// Freezings is the section with a guest's Freezing.
var Freezings = Section[Freezing]{
	Document: model.SectionFreezing, What: "freeze setting",
	New:   func(Record) *Freezing { return &Freezing{Version: 1} },
	Empty: func(f *Freezing) bool { return !f.Off },
}

// NoFreeze is false if the section cannot be read.
func (r Record) NoFreeze() bool {
	f, _ := Freezings.Read(r) //nolint:errcheck // freezing is the safe default
	return f.Off
}
