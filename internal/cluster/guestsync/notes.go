package guestsync

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/cluster/record/registration"
)

// note is what this host durably knows about a registered guest. Without it, a copy that differs from the record is
// kept aside instead of being taken for an edit, so a lost note loses no data.
type note struct {
	Version    int    `json:"version"`
	ID         string `json:"id"` // of the registration
	VG         string `json:"vg"`
	Generation uint64 `json:"generation"` // of the record; older reads are ignored
	// Protected is set if the guest is restarted automatically.
	Protected bool `json:"protected,omitempty"`

	Definition registration.Base            `json:"definition"`
	State      map[string]registration.Base `json:"state,omitempty"`
	// Modified is the time of the definition's file when it last matched Definition.
	Modified time.Time `json:"modified,omitzero"`
	// Offered has the digests of this host's edits since then, which another host may have stored.
	Offered []string `json:"offered,omitempty"`
	// Files has the last agreed digest at each path at which the guest has kept state here.
	Files map[string]string `json:"files,omitempty"`
	// Installing is the digest of a stored definition that libvirt may have received.
	Installing string `json:"installing,omitempty"`
	// Renaming is the name that libvirt may have given to an outdated definition.
	Renaming string `json:"renaming,omitempty"`
	// Created is set if the guest was not defined here before its registration.
	Created bool `json:"created,omitempty"`

	Serial uint64  `json:"serial"`        // of the run that this host has opened or received
	Own    bool    `json:"own,omitempty"` // it has opened it
	End    *runEnd `json:"end,omitempty"` // how the guest left this host in that run
	// Spent is the time in nanoseconds of a managed-save image that existed when the guest started.
	Spent int64 `json:"spent,omitempty"`

	// Ending says how the registration has ended, in a former note.
	Ending string `json:"ending,omitempty"`
	// Rebooting is one more than the serial number of the run that a reboot is ending, or 0.
	Rebooting uint64       `json:"rebooting,omitempty"`
	Leaving   *leaving     `json:"leaving,omitempty"`
	Stop      *stopRequest `json:"stop,omitempty"`
}

// runEnd is the end of a run on one host.
type runEnd struct {
	Serial uint64 `json:"serial"`
	Reason string `json:"reason"`       // empty if libvirt has not told
	To     string `json:"to,omitempty"` // destination of a migration
	// Arriving is set if the migration to this host may have failed. libvirt reports that as "destroyed" too, so the
	// end counts only once the source has handed the run over.
	Arriving bool `json:"arriving,omitempty"`
}

// stops reports whether e, which may be nil, is the deliberate stop of a run that the record does not show as stopped.
func (e *runEnd) stops(run registration.Run) bool {
	return e != nil && !e.Arriving && (run.Open || run.Wanted) && e.Serial == run.Serial && registration.Deliberate(e.Reason)
}

// notes stores one file per guest.
type notes struct {
	dir string

	mu    sync.Mutex
	cache map[string]note // nil until loaded
	dirty map[string]bool // not on disk
}

func (ns *notes) path(uuid string) string { return filepath.Join(ns.dir, uuid+".json") }

func (ns *notes) load() {
	if ns.cache != nil {
		return
	}
	ns.cache, ns.dirty = map[string]note{}, map[string]bool{}
	paths, _ := filepath.Glob(ns.path("*")) // fails only for a bad pattern
	for _, path := range paths {
		var n note
		if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &n) == nil && n.Version == registration.Version {
			ns.cache[strings.TrimSuffix(filepath.Base(path), ".json")] = n
		}
	}
}

func (ns *notes) get(uuid string) note {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.load()
	return ns.cache[uuid]
}

// all returns the VG of each guest.
func (ns *notes) all() map[string]string {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.load()
	vgs := map[string]string{}
	for uuid, n := range ns.cache {
		vgs[uuid] = n.VG
	}
	return vgs
}

// update changes a note, and drops it if it has no VG afterwards. Nothing else reads or changes notes meanwhile, so
// change can compare it with the local files. If the disk is full, the change still applies in memory.
func (ns *notes) update(uuid string, change func(*note)) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.load()
	n, existed := ns.cache[uuid]
	before, _ := json.Marshal(n) // plain data
	n.State, n.Files, n.Offered = maps.Clone(n.State), maps.Clone(n.Files), slices.Clone(n.Offered)
	if change(&n); n.VG == "" {
		if delete(ns.cache, uuid); !existed {
			return nil
		}
		return os.Remove(ns.path(uuid))
	}
	n.Version = registration.Version
	ns.cache[uuid] = n
	after, _ := json.Marshal(n)
	if bytes.Equal(before, after) && !ns.dirty[uuid] {
		return nil
	}
	err := writeFile(ns.path(uuid), after)
	ns.dirty[uuid] = err != nil
	return err
}

// referTo makes the note refer to a registration.
func (n *note) referTo(e registration.Entry) {
	if n.ID != e.Guest.ID {
		*n = note{ID: e.Guest.ID, Created: n.Created}
	}
	n.VG, n.Generation = e.Volume.VG, max(n.Generation, e.Generation)
	n.Protected = e.Guest.HA != nil
	if n.State == nil {
		n.State = map[string]registration.Base{}
	}
}

// writeFile replaces a private file atomically and durably.
func writeFile(path string, content []byte) error {
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = atomicfile.Write(path, content, 0o600)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
