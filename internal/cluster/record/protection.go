package record

import (
	"virtlvm/internal/base/model"
)

// Protection guards a guest against slips. It is not in the definition, which a revert or restore replaces.
type Protection struct {
	Version int  `json:"version"`
	Delete  bool `json:"delete"`
}

// Protections is the section with a guest's Protection.
var Protections = Section[Protection]{
	Document: model.SectionProtection, What: "delete protection",
	New:   func(Record) *Protection { return &Protection{Version: 1} },
	Empty: func(p *Protection) bool { return !p.Delete },
}

// Protected is also true if the section cannot be read.
func (r Record) Protected() bool {
	p, err := Protections.Read(r)
	return err != nil || p.Delete
}
