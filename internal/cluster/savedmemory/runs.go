package savedmemory

import (
	"path/filepath"
	"strings"
	"sync"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
)

// run is what this host knows of a guest's latest QEMU.
type run struct {
	Version  int    `json:"version"`
	ID       string `json:"id,omitempty"`       // begins each of its stamps; empty once it has ended
	Resuming bool   `json:"resuming,omitempty"` // it is loading an image, and has not written yet
	Stamp    string `json:"stamp,omitempty"`    // empty until libvirt has confirmed the latest one
	// Since is a time at which the guest was running, in Unix milliseconds. Any earlier image is outdated.
	Since int64 `json:"since,omitempty"`

	renewals int // counts the requests for a new stamp; it is not stored
}

// runOf returns the run.ID in a stamp.
func runOf(stamp string) string {
	id, _, _ := strings.Cut(stamp, ".")
	return id
}

// runs keeps the runs in memory, and in files for the next daemon.
type runs struct {
	dir string

	mu    sync.Mutex
	known map[string]run // by UUID
}

func (rs *runs) file(uuid string) jsondoc.File[run] {
	return jsondoc.File[run]{Path: filepath.Join(rs.dir, filepath.Base(uuid)+".json"), Version: model.DirStamps.Version, Volatile: true}
}

func (rs *runs) get(uuid string) run {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.load(uuid)
}

// load returns the zero run, which proves nothing, if the file is missing or incomplete.
func (rs *runs) load(uuid string) run {
	r, known := rs.known[uuid]
	if known {
		return r
	}
	r, _, err := rs.file(uuid).Read()
	if err != nil {
		return run{}
	}
	return r
}

// update changes a run. After an error, only this daemon knows the change.
func (rs *runs) update(uuid string, change func(*run)) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	before := rs.load(uuid)
	r := before
	change(&r)
	if r == before {
		return nil
	}
	r.Version = model.DirStamps.Version
	if rs.known == nil {
		rs.known = map[string]run{}
	}
	rs.known[uuid] = r
	return rs.file(uuid).Write(r)
}

// updateRun does not fail, because a full file system must not keep guests from starting.
func (g *Guard) updateRun(uuid string, change func(*run)) {
	if err := g.runs.update(uuid, change); err != nil {
		g.e.Log.Warn("cannot note the run of a guest; a save while virtlvmd is down would not be recorded", "guest", uuid, "err", err)
	}
}
