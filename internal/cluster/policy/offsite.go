package policy

import (
	"cmp"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// Offsite is what commands have found out about the copy of a guest in one remote, whoever has submitted them. A remote has no files
// for such results, and only root can read it.
type Offsite struct {
	Upload
	Verified time.Time `json:"verified,omitzero"`
	// Damage lasts until the next upload or successful verification. No verification from before Damaged counts.
	Damage  string    `json:"damage,omitempty"`
	Damaged time.Time `json:"damaged,omitzero"`
	// Unmarked is that of CopyDamage. Only an upload that begins a chain then ends the Damage.
	Unmarked bool `json:"unmarked,omitempty"`
	// Test is the result for the backup with the ID Tested, which is the latest that was tested.
	Test   api.BootTest `json:"test,omitzero"`
	Tested string       `json:"tested,omitempty"`
	Booted time.Time    `json:"booted,omitzero"`
}

// Upload describes the latest backup in a remote.
type Upload struct {
	Backup     string    `json:"backup,omitempty"` // ID
	Created    time.Time `json:"created,omitzero"`
	Encryption string    `json:"encryption,omitempty"` // as in api.CopyProof
}

// Subject is the guest that a result concerns, and the host that reports it.
type Subject struct{ Guest, UUID, Host string }

func (d Document) changeOffsite(s Subject, remote string, change func(*Offsite)) {
	g := d.Tracked(s.UUID, s.Guest)
	g.Host = cmp.Or(g.Host, s.Host)
	if g.Offsite == nil {
		g.Offsite = map[string]Offsite{}
	}
	known := g.Offsite[remote]
	change(&known)
	g.Offsite[remote] = known
	d.Put(s.UUID, g)
}

// SetUpload records that an upload has left a backup in a remote, unless a later one is recorded.
func (d Document) SetUpload(s Subject, remote string, upload Upload, isNewChain bool) {
	d.changeOffsite(s, remote, func(o *Offsite) {
		if upload.Backup >= o.Backup || o.Damage != "" {
			o.Upload = upload
		}
		if isNewChain || !o.Unmarked {
			o.Damage = ""
		}
	})
}

// SetCopyVerified records that the latest backup in a remote is intact, for a guest that the document has.
func (d Document) SetCopyVerified(uuid, remote string, at time.Time) {
	d.changeOffsite(Subject{UUID: uuid}, remote, func(o *Offsite) {
		o.Verified = at
		o.Damage = ""
	})
}

// setOffsiteDamage concerns only a copy that the document knows.
func (d Document) setOffsiteDamage(uuid, remote string, damage CopyDamage) {
	if !d.KnowsCopy(uuid, remote) {
		return
	}
	d.changeOffsite(Subject{UUID: uuid}, remote, func(o *Offsite) {
		o.Damage = damage.Open()
		o.Damaged = damage.Found
		o.Unmarked = damage.Unmarked
	})
}

// KnowsCopy reports whether anything is recorded about the copy of a guest in a remote.
func (d Document) KnowsCopy(uuid, remote string) bool {
	_, isRecorded := d.Guests[uuid].Offsite[remote]
	return isRecorded || d.CopiedTo(remote)[uuid] != ""
}

// SetCopyTest records the boot of a backup from a remote, unless a later backup there has been tested.
func (d Document) SetCopyTest(s Subject, remote, id string, result api.BootTest, failure string) {
	if id < d.Guests[s.UUID].Offsite[remote].Tested {
		return
	}
	d.changeOffsite(s, remote, func(o *Offsite) {
		o.Test = result
		o.Tested = id
		if result.Result == api.TestBooted {
			o.Booted = result.Time
		}
	})
	for name, runs := range d.Guests[s.UUID].Runs {
		if d.Policies[name].CopyTo == remote {
			runs.TestCopy.Error = failure
			d.Guests[s.UUID].Runs[name] = runs
		}
	}
}

// ForgetOffsite removes the results for a path that has another remote now, or none.
func (d Document) ForgetOffsite(remote string) {
	for uuid, g := range d.Guests {
		delete(g.Offsite, remote)
		d.Put(uuid, g)
	}
}

// HasBooted reports whether the agent of a guest has connected in any test.
func (g Guest) HasBooted() bool {
	for _, known := range g.Offsite {
		if !known.Booted.IsZero() {
			return true
		}
	}
	return !g.Booted.IsZero()
}

// offsite is a section like additions, for the fields that release 0.6.0 would drop.
type offsite struct {
	Version int                           `json:"version"`
	Guests  map[string]map[string]Offsite `json:"guests"` // by UUID and remote
}

var offsiteSection = record.Section[offsite]{
	Document: model.SectionBackupOffsite, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *offsite { return offsiteOf(Document{}) },
	Empty: func(o *offsite) bool { return len(o.Guests) == 0 },
}

func offsiteOf(d Document) *offsite {
	o := &offsite{Version: model.SectionBackupOffsite.Version, Guests: map[string]map[string]Offsite{}}
	for uuid, g := range d.Guests {
		if len(g.Offsite) > 0 {
			o.Guests[uuid] = g.Offsite
		}
	}
	return o
}

func (o offsite) addTo(d Document) {
	for uuid, g := range d.Guests {
		g.Offsite = o.Guests[uuid]
		d.Guests[uuid] = g
	}
}
