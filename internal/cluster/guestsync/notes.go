package guestsync

import (
	"bytes"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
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
	// HA is its policy, which outlives a lost record here.
	HA *registration.Policy `json:"ha,omitempty"`
	// Rules are the placement rules that do not depend on that policy. They outlive a lost record too.
	Rules api.PlacementRules `json:"rules,omitzero"`

	// Definition and State are the bases of this host's copy. State is keyed by gueststate.Location.Name.
	Definition registration.Base            `json:"definition"`
	State      map[string]registration.Base `json:"state,omitempty"`
	// Modified is the time of the definition's file when it last matched Definition.
	Modified time.Time `json:"modified,omitzero"`
	// EditDigests has the digests of this host's edits since then, which another host may have stored.
	EditDigests []string `json:"offered,omitempty"`
	// Files has the last agreed digest at each path at which the guest has kept state here.
	Files map[string]string `json:"files,omitempty"`
	// Installing is the digest of a stored definition that libvirt may have received.
	Installing string `json:"installing,omitempty"`
	// Renaming is the name that libvirt may have given to an outdated definition.
	Renaming string `json:"renaming,omitempty"`
	// Vacated has the paths at which a rename may have left state, each with the name that the guest had then. The map is
	// never modified.
	Vacated map[string]string `json:"vacated,omitempty"`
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
	if e == nil || e.Arriving || e.Serial != run.Serial {
		return false
	}
	return !showsStop(run) && registration.Deliberate(e.Reason)
}

// endsOpen reports whether a run is open, and e, which may be nil, is its end.
func (e *runEnd) endsOpen(run registration.Run) bool {
	return e != nil && run.Open && e.Serial == run.Serial
}

// showsStop reports whether a run is closed, and its guest is not to be restarted.
func showsStop(run registration.Run) bool { return !run.Open && !run.Wanted }

// notes stores one file per guest.
type notes struct {
	dir string

	mu    sync.Mutex
	cache map[string]note // nil until loaded
	dirty map[string]bool // not on disk
}

func (ns *notes) path(uuid string) string { return filepath.Join(ns.dir, uuid+".json") }

func (ns *notes) file(uuid string) jsondoc.File[note] {
	return jsondoc.File[note]{Path: ns.path(uuid), Version: model.DirRegistry.Version}
}

// load reads the notes at their first use, and skips those that are unusable. The caller holds ns.mu.
func (ns *notes) load() {
	if ns.cache != nil {
		return
	}
	ns.cache = map[string]note{}
	ns.dirty = map[string]bool{}

	paths, _ := filepath.Glob(ns.path("*")) // fails only for a bad pattern
	for _, path := range paths {
		uuid := strings.TrimSuffix(filepath.Base(path), ".json")
		noted, found, err := ns.file(uuid).Read()
		if err == nil && found {
			ns.cache[uuid] = noted
		}
	}
}

// get returns the note of a guest, which is zero if there is none. Its maps, slices and pointers must not be modified.
func (ns *notes) get(uuid string) note {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.load()
	return ns.cache[uuid]
}

// has reports whether a guest has a note.
func (ns *notes) has(uuid string) bool { return ns.get(uuid).VG != "" }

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

	noted, existed := ns.cache[uuid]
	before, _ := json.Marshal(noted) // plain data

	// Earlier callers of get may still be reading these.
	noted.State = maps.Clone(noted.State)
	noted.Files = maps.Clone(noted.Files)
	noted.EditDigests = slices.Clone(noted.EditDigests)
	change(&noted)

	if noted.VG == "" {
		delete(ns.cache, uuid)
		if !existed {
			return nil
		}
		return ns.file(uuid).Remove()
	}

	noted.Version = model.DirRegistry.Version
	ns.cache[uuid] = noted
	after, _ := json.Marshal(noted)
	if bytes.Equal(before, after) && !ns.dirty[uuid] {
		return nil
	}
	err := ns.file(uuid).Write(noted)
	ns.dirty[uuid] = err != nil
	return err
}

// referTo makes the note refer to a registration. Of the note of an earlier registration, only Created remains.
func (n *note) referTo(entry registration.Entry) {
	if n.ID != entry.Guest.ID {
		*n = note{ID: entry.Guest.ID, Created: n.Created}
	}
	n.VG = entry.Volume.VG
	n.Generation = max(n.Generation, entry.Generation)
	n.Protected = entry.Guest.HA != nil
	n.HA = entry.Guest.HA
	n.Rules = entry.Guest.LastingRules()
	if n.State == nil {
		n.State = map[string]registration.Base{}
	}
}
