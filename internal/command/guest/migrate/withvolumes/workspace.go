package withvolumes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// patience is how long a host or file system may fail to respond before the command gives up.
const patience = 2 * time.Minute

// checkpoint is how far the source has come. It never decides which set of disks is the guest's.
type checkpoint struct {
	Image   int   `json:"image"`   // index of the image being sent
	Created bool  `json:"created"` // its copy exists
	Offset  int64 `json:"offset"`  // bytes that the destination has flushed and verified
	// Silent is when the current series of timeouts began.
	Silent  time.Time `json:"silent,omitzero"`
	Failure string    `json:"failure,omitempty"`
}

// exhausted records the result of an attempt, and reports whether it has failed for good.
func (at *checkpoint) exhausted(ctx context.Context, err error, now time.Time) bool {
	if !deps.Retryable(ctx, err) {
		at.Silent = time.Time{}
		return err != nil
	}
	if at.Silent.IsZero() {
		at.Silent = now
	}
	return now.Sub(at.Silent) >= patience
}

// workspace is a command's private directory on the source.
type workspace string

func (k Mover) workspace(c command.Command) workspace {
	return workspace(filepath.Join(k.Dirs.Receipts, "migrate-"+c.Key))
}

func (w workspace) file(name string) string { return filepath.Join(string(w), name) }
func (w workspace) checkpoint() string      { return w.file("checkpoint.json") }
func (w workspace) emptyImage(i int) string { return w.file(fmt.Sprint("empty-", i)) }

func (w workspace) load() (at checkpoint, found bool) {
	data, err := os.ReadFile(w.checkpoint())
	found = err == nil && json.Unmarshal(data, &at) == nil
	return at, found
}

// save does not flush: after a power failure, an older checkpoint repeats work and a lost one fails the command.
func (w workspace) save(at checkpoint) error {
	data, err := json.Marshal(at)
	if err == nil {
		err = os.MkdirAll(string(w), 0o700)
	}
	if err == nil {
		err = os.WriteFile(w.file("next"), data, 0o600)
	}
	if err != nil {
		return err
	}
	return os.Rename(w.file("next"), w.checkpoint())
}
