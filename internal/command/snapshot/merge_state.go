package snapshot

import (
	"virtlvm/internal/disk/chain"
)

// mergeState is chain.Pending.Merge.
type mergeState struct {
	chain.Step
	// Size is the virtual size of the top layer. It is set before the commit starts.
	Size int64 `json:"size,omitempty"`
	// Inherited are the tags of the top layer that mark its content as outdated.
	Inherited []string `json:"inherited,omitempty"`
	// ZeroFrom is the offset from which a raw base is being zeroed, and Zeroed is set afterwards.
	ZeroFrom int64 `json:"zero_from,omitempty"`
	Zeroed   bool  `json:"zeroed,omitempty"`
	// Job and BlockJob record the current attempt, which counts only while the command has kept its holds.
	Job      string `json:"job,omitempty"`
	BlockJob bool   `json:"block_job,omitempty"`
	// Binding is set once headers or tags may disagree with the tree. The step then stays pending after a failure.
	Binding   bool     `json:"binding,omitempty"`
	PivotHost string   `json:"pivot_host,omitempty"`
	Paused    bool     `json:"paused,omitempty"` // by the command
	Applied   bool     `json:"applied,omitempty"`
	Notes     []string `json:"notes,omitempty"` // of all steps, for the result
}
