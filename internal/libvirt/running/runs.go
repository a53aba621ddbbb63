package running

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

// Runs records when each guest last ran on this host, in one file per guest. The hosts compare these times to
// determine where a stopped guest last ran. The zero value records nothing.
type Runs struct{ Dir string }

// RunsIn returns the Runs of a state directory.
func RunsIn(stateDir string) Runs { return Runs{model.DirRuns.Path(stateDir)} }

// Some of libvirt's reasons for the end of a run.
const (
	EndMigrated = "migrated"
	EndCrashed  = "crashed"
	EndFailed   = "failed" // a start or an incoming migration
)

// Run is the latest run of a guest on this host.
type Run struct {
	Version int       `json:"version"`
	Time    time.Time `json:"time"` // of the latest Mark
	// ID identifies the run in the log. Releases before 0.7.0 omit it.
	ID string `json:"id,omitempty"`
	// Booted is set if the run began with a start, and not with a migration. Releases before 0.7.0 omit it.
	Booted bool `json:"booted,omitempty"`
	// Started is the time of the latest start here. An arrival by migration is no start. Releases before 0.7.0 omit it.
	Started time.Time `json:"started,omitzero"`
	// Boot is the ID of the host's boot until the end of the run has been seen. Releases before 0.3.0 omit it and Failure.
	Boot string `json:"boot,omitempty"`
	// End is libvirt's reason for the end, such as "saved". Releases before 0.6.0 omit it.
	End string `json:"end,omitempty"`
	// Failure describes an end that nobody asked for.
	Failure string `json:"failure,omitempty"`
	// Unreadable is the error from reading the file. With it, Time is only the latest time at which the guest can have run.
	Unreadable string `json:"-"`
}

func (r Runs) path(uuid string) string { return filepath.Join(r.Dir, filepath.Base(uuid)+".json") }

func (r Runs) file(uuid string) jsondoc.File[Run] {
	return jsondoc.File[Run]{Path: r.path(uuid), Version: model.DirRuns.Version}
}

// Mark records that this host has the current copy of a guest.
func (r Runs) Mark(uuid string) error {
	return r.Update(uuid, func(run *Run) { run.Time = time.Now().UTC() })
}

// RecordEnd records that a guest is known not to run here, so that its end needs no attention.
func (r Runs) RecordEnd(uuid string) error {
	return r.Update(uuid, func(run *Run) { run.Boot, run.Failure = "", "" })
}

// Update changes the run of a guest.
func (r Runs) Update(uuid string, change func(*Run)) error {
	before := r.Read(uuid)
	run := before
	if change(&run); r.Dir == "" || run == before {
		return nil
	}
	run.Version = model.DirRuns.Version
	err := r.file(uuid).Write(run)
	if errors.Is(err, jsondoc.ErrNewer) {
		err = errors.Join(err, os.Chtimes(r.path(uuid), time.Time{}, run.Time)) // see Read
	}
	if err != nil {
		return fmt.Errorf("cannot record the run of guest %s: %w", uuid, err)
	}
	return nil
}

// Read returns the run of a guest, which is zero if it has had none. If the file is unreadable, its modification time serves as
// the Time: otherwise, the older definition of another host would count as the current one.
func (r Runs) Read(uuid string) Run {
	if r.Dir == "" {
		return Run{}
	}
	run, _, readErr := r.file(uuid).Read()
	if readErr == nil {
		return run
	}
	info, err := os.Stat(r.path(uuid))
	if err != nil {
		return Run{Time: time.Now().UTC(), Unreadable: readErr.Error()}
	}
	if errors.Is(readErr, jsondoc.ErrNewer) { // Update keeps the content, and sets the modification time
		return Run{Time: info.ModTime().UTC()}
	}
	return Run{Time: info.ModTime().UTC(), Unreadable: readErr.Error()}
}

// Last returns the time of the latest Mark, or the zero time.
func (r Runs) Last(uuid string) time.Time { return r.Read(uuid).Time }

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

// ProvesArrival reports whether a run has ended in a way that an unfinished incoming migration cannot.
func (r Run) ProvesArrival() bool {
	return slices.Contains([]string{"shutdown", "saved", EndMigrated}, r.End)
}
