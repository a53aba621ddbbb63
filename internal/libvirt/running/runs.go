package running

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/base/atomicfile"
)

// Runs records when each guest last ran on this host, in one file per guest. The hosts compare these times to
// determine where a stopped guest last ran. The zero value records nothing.
type Runs struct{ Dir string }

// RunsIn returns the Runs of a state directory.
func RunsIn(stateDir string) Runs { return Runs{filepath.Join(stateDir, "runs")} }

const runVersion = 1

type runFile struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"`
}

func (r Runs) path(uuid string) string { return filepath.Join(r.Dir, filepath.Base(uuid)+".json") }

// Mark records that this host has the current copy of a guest.
func (r Runs) Mark(uuid string) error {
	if r.Dir == "" {
		return nil
	}
	doc, err := json.Marshal(runFile{runVersion, time.Now().UTC()})
	if err == nil {
		err = os.MkdirAll(r.Dir, 0o700)
	}
	if err == nil {
		err = atomicfile.Write(r.path(uuid), doc, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot record the run of guest %s: %w", uuid, err)
	}
	return nil
}

// Last returns the time of the latest Mark, or the zero time if none is readable.
func (r Runs) Last(uuid string) time.Time {
	var f runFile
	if doc, err := os.ReadFile(r.path(uuid)); err != nil || json.Unmarshal(doc, &f) != nil || f.Version != runVersion {
		return time.Time{}
	}
	return f.Time
}

// Forget removes the mark of a guest.
func (r Runs) Forget(uuid string) error { return os.RemoveAll(r.path(uuid)) }

// Prune removes the old marks of guests that no longer exist on this host. A recent one may belong to a guest that is
// being defined again.
func (r Runs) Prune(exists func(uuid string) bool) (failed error) {
	const keep = 24 * time.Hour
	paths, _ := filepath.Glob(r.path("*")) // fails only for a bad pattern
	for _, path := range paths {
		if uuid := strings.TrimSuffix(filepath.Base(path), ".json"); !exists(uuid) && time.Since(r.Last(uuid)) > keep {
			failed = errors.Join(failed, os.Remove(path))
		}
	}
	return failed
}
