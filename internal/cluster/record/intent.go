package record

import (
	"encoding/json"

	"virtlvm/internal/base/model"
)

// Intent is a command that is switching a guest's disks. It contains all that another host needs to complete or undo
// the switch. That of a snapshot command is chain.Pending.
type Intent struct {
	Version int             `json:"version"`
	Command string          `json:"command"`
	Kind    string          `json:"kind"`
	Host    string          `json:"host"`
	Plan    json.RawMessage `json:"plan"`
	// Paused is set while the command keeps the guest paused.
	Paused bool `json:"paused,omitempty"`
	// Switched are the new disks to which the running guest may have written.
	Switched []string `json:"switched,omitempty"`
}

// Intents is the section with the Intent.
var Intents = Section[Intent]{
	Document: model.SectionIntent, What: "unfinished command",
	New:   func(Record) *Intent { return &Intent{Version: 1} },
	Empty: func(i *Intent) bool { return i.Command == "" },
}

// Unfinished returns the command that is changing the guest's disks, or was interrupted at that. Its key is empty if
// there is none.
func (r Record) Unfinished() (*Intent, error) {
	intent, err := Intents.Read(r)
	if err != nil || intent.Command != "" {
		return intent, err
	}
	tree, err := Snapshots.Read(r)
	if p := tree.Pending; p != nil {
		intent.Command, intent.Host, intent.Kind = p.Command, p.Host, "snapshot."+string(p.Op)
	}
	return intent, err
}
