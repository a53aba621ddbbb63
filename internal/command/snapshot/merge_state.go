package snapshot

import (
	"context"
	"encoding/json"

	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
)

// mergeState is the progress of the current step of a deletion. The record stores it as chain.Pending.Merge.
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
	Binding bool `json:"binding,omitempty"`
	// PivotHost is the host that has begun to pivot the running guest to the base.
	PivotHost string `json:"pivot_host,omitempty"`
	// Paused is set while the command has paused the guest.
	Paused bool `json:"paused,omitempty"`
	// Applied is set once the tree no longer has the top layer.
	Applied bool `json:"applied,omitempty"`
	// Notes collects what the result says about all steps; see storedNote.
	Notes []string `json:"notes,omitempty"`
}

// stepStage is how far the current step is according to the record.
type stepStage int

const (
	// betweenSteps means that no step has begun, or that the last one is finished.
	betweenSteps stepStage = iota
	// stepCommitting means that the top layer is being copied into the base. The tree still has both.
	stepCommitting
	// stepApplied means that the top layer has left the tree. The base, if any, is still to take its role.
	stepApplied
)

func (s *mergeState) stage() stepStage {
	switch {
	case s.Applied:
		return stepApplied
	case s.Commits():
		return stepCommitting
	}
	return betweenSteps
}

// mayHaveStarted reports whether the step has got as far as preparing its base, so that a commit may have begun.
func (s *mergeState) mayHaveStarted() bool { return s.Size > 0 }

// hasAttempt reports whether a job or a block job is recorded for the step.
func (s *mergeState) hasAttempt() bool { return s.Job != "" || s.BlockJob }

// zeroing reports whether a raw base is being extended, and its new space is not yet known to be zero.
func (s *mergeState) zeroing() bool { return s.ZeroFrom > 0 }

// pivotBegun reports whether a host has begun to pivot the running guest to the base.
func (s *mergeState) pivotBegun() bool { return s.PivotHost != "" }

// restore reads the state from the record. It stays zero if the deletion has stored none.
func (m *merger) restore() error {
	doc := m.guest.Pending.Merge
	if len(doc) == 0 {
		return nil
	}
	return kind.DecodeArgs(doc, &m.mergeState) // strictly, because a newer release may have stored more
}

// store writes the state and the tree to the record. Any failure is retryable, so that the next call of Finish continues
// from what is stored.
func (m *merger) store(ctx context.Context) error {
	doc, err := json.Marshal(m.mergeState)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}

	m.guest.Pending.Merge = doc
	if err := m.save(ctx, m.guest); err != nil {
		return refuse.Undetermined("%v", err)
	}
	return nil
}

const partlyDeleted = "it is partly deleted (repeat the deletion to finish it)"

// invalidate stores the state and marks the snapshot as damaged. It precedes any write to its layers.
func (m *merger) invalidate(ctx context.Context) error {
	m.guest.Find(m.plan.Name).Damage = partlyDeleted
	return m.store(ctx)
}
