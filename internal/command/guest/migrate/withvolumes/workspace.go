package withvolumes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
)

// patience is how long a host or file system may fail to respond before the command gives up.
const patience = 2 * time.Minute

// checkpoint is how far the source has come. It never decides which set of disks is the guest's.
type checkpoint struct {
	Image   int   `json:"image"`   // index of the image being sent
	Created bool  `json:"created"` // its copy exists
	Offset  int64 `json:"offset"`  // bytes that the destination has flushed and verified
	// Silent is when the current series of timeouts began.
	Silent time.Time `json:"silent,omitzero"`
	// Failure is why the command has failed for good.
	Failure string `json:"failure,omitempty"`
}

// recordAttempt records the result of an attempt, and reports whether it has failed for good: with an error that is not
// retryable, or with one that has lasted longer than patience.
func (c *checkpoint) recordAttempt(ctx context.Context, err error, now time.Time) (failedForGood bool) {
	if !kind.IsTransient(ctx, err) {
		c.Silent = time.Time{}
		return err != nil
	}

	if c.Silent.IsZero() {
		c.Silent = now
	}
	return now.Sub(c.Silent) >= patience
}

// workspace is a command's private directory on the source.
type workspace string

func (k Mover) workspace(cmd command.Command) workspace {
	return workspace(filepath.Join(k.Dirs.Receipts, "migrate-"+cmd.Key))
}

// file returns the path of a file in the workspace.
func (w workspace) file(name string) string { return filepath.Join(string(w), name) }

// checkpoint returns the path of the checkpoint.
func (w workspace) checkpoint() string { return w.file("checkpoint.json") }

// emptyImage returns the path of the empty image for an index in Plan.Images.
func (w workspace) emptyImage(index int) string { return w.file(fmt.Sprint("empty-", index)) }

// load reads the checkpoint. One that is unreadable or invalid counts as not found.
func (w workspace) load() (progress checkpoint, found bool) {
	data, err := os.ReadFile(w.checkpoint())
	if err != nil {
		return checkpoint{}, false
	}
	err = json.Unmarshal(data, &progress)
	return progress, err == nil
}

// save replaces the checkpoint. It does not flush: after a power failure, an older checkpoint repeats work and a lost one
// fails the command.
func (w workspace) save(progress checkpoint) error {
	data, err := json.Marshal(progress)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(string(w), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(w.file("next"), data, 0o600); err != nil {
		return err
	}
	return os.Rename(w.file("next"), w.checkpoint())
}
