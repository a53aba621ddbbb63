package statesync

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gueststate"
)

// stateNote is what this host knows about its state of an unregistered guest, besides the time of its last run.
type stateNote struct {
	Version int `json:"version"`
	// Files and Loader describe the latest run here. They locate the state of a guest that has no definition.
	Files  []gueststate.Location `json:"files,omitempty"`
	Loader string                `json:"loader,omitempty"`
	// Received has the pieces of state that were fetched, replaced or reset, by name.
	Received map[string]stateReceipt `json:"received,omitempty"`
	// PossibleLaterRuns has the hosts that may have run the guest, each with the time at which this host learnt of that.
	PossibleLaterRuns map[string]time.Time `json:"later,omitempty"`
	// Arrival is set if the latest run may have left no state: it began with a migration, which may have failed, or Choose has
	// found the guest running on another host.
	Arrival *stateArrival `json:"arrival,omitempty"`
	// SeenStartTags has the tags of missed starts that were on the guest's disks when this host last got the newest state.
	SeenStartTags []string `json:"heeded,omitempty"`
	// DeclaredNewest is set if this host's state is the newest, whoever held the guest's disks last.
	DeclaredNewest bool `json:"vouched,omitempty"`
}

// stateReceipt describes a piece of state that no run on this host has left.
type stateReceipt struct {
	Time   time.Time `json:"time"`             // as of which it counts
	Digest string    `json:"digest,omitempty"` // empty after a reset
}

// stateArrival tells the files that a migration has written from those that it has found.
type stateArrival struct {
	// Launched has the modification time in nanoseconds of each piece of state when QEMU began to wait for the guest.
	Launched map[string]int64 `json:"launched,omitempty"`
}

// suspect notes that a host may run the guest from now on.
func (n *stateNote) suspect(host string) {
	if host == "" {
		return
	}
	if n.PossibleLaterRuns == nil {
		n.PossibleLaterRuns = map[string]time.Time{}
	}
	n.PossibleLaterRuns[host] = time.Now().UTC()
	n.DeclaredNewest = false
}

// receive notes a piece of state with the time as of which it counts.
func (n *stateNote) receive(name, digest string, at time.Time) {
	if n.Received == nil {
		n.Received = map[string]stateReceipt{}
	}
	n.Received[name] = stateReceipt{Time: at.UTC(), Digest: digest}
}

// suspectsSince reports whether another host may have run the guest after a time.
func (n *stateNote) suspectsSince(at time.Time) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(n.PossibleLaterRuns)), at.Before)
}

func (s *States) file(uuid string) jsondoc.File[stateNote] {
	return jsondoc.File[stateNote]{Path: filepath.Join(s.dir, filepath.Base(uuid)+".json"), Version: model.DirStateNotes.Version}
}

// note returns the note of a guest. Without a readable one, the runs and the lease decide alone.
func (s *States) note(uuid string) stateNote {
	noted, _, err := s.file(uuid).Read()
	s.logFailure(uuid, err)
	return noted
}

// update changes the note of a guest, and writes it only if that makes a difference.
func (s *States) update(uuid string, change func(*stateNote)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.note(uuid)
	noted := before
	noted.Received = maps.Clone(before.Received)
	noted.PossibleLaterRuns = maps.Clone(before.PossibleLaterRuns)
	change(&noted)
	if reflect.DeepEqual(noted, before) {
		return nil
	}
	noted.Version = model.DirStateNotes.Version
	return s.file(uuid).Write(noted)
}

// Paths returns the files that this package may keep about a guest, and that go with it.
func (s *States) Paths(uuid string) []string {
	return []string{s.file(uuid).Path, s.handoverFile(uuid).Path}
}

// uuidsIn returns the guests that have a file in a directory.
func uuidsIn(dir string) (uuids []string) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.json")) // fails only for a bad pattern
	for _, path := range paths {
		uuids = append(uuids, strings.TrimSuffix(filepath.Base(path), ".json"))
	}
	return uuids
}

// Prune removes the old notes and handovers of guests that no longer exist on this host. A recent one may belong to a guest that is
// starting, or about to be defined.
func (s *States) Prune(exists func(uuid string) bool) (failed error) {
	isObsolete := func(uuid, path string) bool {
		const keep = 24 * time.Hour
		info, err := os.Stat(path)
		isOld := err == nil && time.Since(info.ModTime()) > keep
		return isOld && !exists(uuid)
	}
	for _, uuid := range uuidsIn(s.dir) {
		file := s.file(uuid)
		if isObsolete(uuid, file.Path) {
			failed = errors.Join(failed, file.Remove())
		}
	}
	for _, uuid := range uuidsIn(model.DirHandedState.Path(s.stateDir)) {
		file := s.handoverFile(uuid)
		if s.registry.HasNote(uuid) || isObsolete(uuid, file.Path) {
			failed = errors.Join(failed, file.Remove())
		}
	}
	return failed
}
