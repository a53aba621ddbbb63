package lookup

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Query selects the guests with a name or a UUID. The zero Query selects all definitions, without their state files.
type Query struct {
	Name string `json:"name,omitempty"`
	UUID string `json:"uuid,omitempty"`
	// Refresh makes each host reconcile its copy of a registered guest with the record first.
	Refresh bool `json:"refresh,omitempty"`
	// Brief lets other hosts omit their idle copies of registered guests, which every host has.
	Brief bool `json:"brief,omitempty"`
	// Bare lets each host omit what it must read further files for: the digest, the disks, the state and the runs.
	Bare bool `json:"bare,omitempty"`
}

func (q Query) all() bool { return q == Query{Brief: q.Brief, Bare: q.Bare} }

// Selects reports whether the query is for a guest.
func (q Query) Selects(name, uuid string) bool {
	hasName := q.Name != "" && name == q.Name
	hasUUID := q.UUID != "" && uuid == q.UUID
	return q.all() || hasName || hasUUID
}

// Copy is what one host has of a guest. It contains no secrets.
type Copy struct {
	Host string `json:"host"`
	Name string `json:"name"`
	UUID string `json:"uuid"` // empty if it cannot be determined
	// State is libvirt's, api.Unknown if a QEMU cannot be ruled out, and empty if the guest is not running.
	State      string   `json:"state,omitempty"`
	Defined    bool     `json:"defined,omitempty"`
	Saved      bool     `json:"saved,omitempty"` // it has a managed-save image
	Registered bool     `json:"registered,omitempty"`
	Tags       []string `json:"tags,omitempty"` // of the definition

	// Digest and Disks describe the definition. Digest is empty if that is unreadable.
	Digest   string    `json:"digest,omitempty"`
	Disks    []Disk    `json:"disks,omitempty"`
	Modified time.Time `json:"modified,omitzero"`
	// StateFiles contains the digests of the NVRAM and TPM state, by gueststate.Location.Name.
	StateFiles map[string]string `json:"state_files,omitempty"`
	LastRun    time.Time         `json:"last_run,omitzero"`
	// Started is running.Run.Started. It stays in the clock of that host, so that it identifies the start.
	Started time.Time `json:"started,omitzero"`
	// Booted is running.Run.Booted.
	Booted bool `json:"booted,omitempty"`
	// RunUnreadable says why LastRun is only an upper bound.
	RunUnreadable string `json:"run_unreadable,omitempty"`
}

// Running reports whether the host has, or may have, a QEMU process of the guest.
func (c Copy) Running() bool { return c.State != "" }

// described reports whether the disks of the definition are known.
func (c Copy) described() bool { return c.Digest != "" }

// same reports whether a command has the same result with either copy.
func (c Copy) same(other Copy) bool {
	return c.described() && c.Digest == other.Digest && maps.Equal(c.StateFiles, other.StateFiles)
}

// Copies describes the selected guests of this host.
func (h Host) Copies(q Query) ([]Copy, error) {
	snap, err := h.Observe(q)
	if err != nil {
		return nil, undetermined("cannot determine which guests are running on %s: %v", h.Name, err)
	}
	byName := map[string]Copy{}
	defined, err := h.SelectDefinitions(q)
	for _, d := range defined {
		switch {
		case !q.Selects(d.Name, d.UUID):
		case q.Bare:
			byName[d.Name] = h.bareCopy(d)
		default:
			byName[d.Name] = h.describe(d, !q.all() && snap.Liveness(d.UUID, d.Name) == running.Gone)
		}
	}
	present := func(name, uuid, state string) {
		if q.Selects(name, uuid) {
			c := byName[name]
			c.UUID = cmp.Or(c.UUID, uuid)
			c.Host = h.Name
			c.Name = name
			c.State = state
			byName[name] = c
			err = nil // a running guest is found without the definitions
		}
	}
	for _, g := range snap.ByUUID {
		switch g.Alive {
		case running.Alive:
			present(g.Name, g.UUID, g.State)
		case running.Unknown:
			present(g.Name, g.UUID, api.Unknown)
		case running.Gone:
		}
	}
	for _, u := range snap.Unknown {
		present(u.Name, u.UUID, api.Unknown)
	}
	var all []Copy
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name])
	}
	return all, err
}

func (h Host) bareCopy(d *domain.Domain) Copy {
	return Copy{Host: h.Name, Name: d.Name, UUID: d.UUID, Defined: true, Saved: d.Saved, Tags: d.Tags}
}

func (h Host) describe(d *domain.Domain, withState bool) Copy {
	c := h.bareCopy(d)
	run := h.Runs.Read(d.UUID)
	c.LastRun = run.Time
	c.Started = run.Started
	c.Booted = run.Booted
	c.RunUnreadable = run.Unreadable
	doc, unread := h.Document(d.Name)
	info, err := os.Stat(h.Path(d.Name))
	if d.Err != nil || unread != nil || err != nil {
		return c
	}
	c.Digest = fmt.Sprintf("%x", sha256.Sum256(doc))
	c.Modified = info.ModTime()
	c.Disks = h.Disks(d)
	if !withState {
		return c
	}
	c.StateFiles = map[string]string{}
	state, err := h.State(d)
	if err != nil {
		c.StateFiles["unreadable"] = h.Name // equal to no other host's
	}
	for name, item := range state {
		c.StateFiles[name] = item.Digest
	}
	return c
}
