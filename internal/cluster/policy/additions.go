package policy

import (
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// additions are the fields of a Document that e2709d5 would drop when it stores a result. They have a section of their own,
// because a higher Version would stop the backups on a host with that release.
type additions struct {
	Version  int                        `json:"version"`
	Policies map[string]policyAdditions `json:"policies"` // by name
	Guests   map[string]GuestAdditions  `json:"guests"`   // by UUID
	Tests    map[string]Task            `json:"tests"`    // by "UUID POLICY"
}

type policyAdditions struct {
	Test      string    `json:"test,omitempty"`
	Bandwidth int64     `json:"bandwidth,omitempty"`
	Created   time.Time `json:"created,omitzero"`
	// OperatorBackups is absent before release 0.7.0.
	OperatorBackups int `json:"operator_backups,omitempty"`
}

// GuestAdditions is a part of a Guest.
type GuestAdditions struct {
	// Tested and Booted are those of api.BackupStatus.
	Tested time.Time `json:"tested,omitzero"`
	Booted time.Time `json:"booted,omitzero"`
	// ByDisk means that Excluded is only informative: model.TagExcluded marks the volumes, and Sources lists the other disks.
	ByDisk  bool     `json:"by_disk,omitempty"`
	Sources []string `json:"sources,omitempty"`
}

var additionsSection = record.Section[additions]{
	Document: model.SectionBackupAdditions, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *additions { return additionsOf(Document{}) },
	Empty: func(a *additions) bool { return len(a.Policies)+len(a.Guests) == 0 },
}

func additionsOf(d Document) *additions {
	a := &additions{1, map[string]policyAdditions{}, map[string]GuestAdditions{}, map[string]Task{}}
	for name, p := range d.Policies {
		a.Policies[name] = policyAdditions{p.Test, p.Bandwidth, p.Created, p.OperatorBackups}
	}
	for uuid, g := range d.Guests {
		a.Guests[uuid] = g.GuestAdditions
		for name, runs := range g.Runs {
			if runs.Test != (Task{}) {
				a.Tests[uuid+" "+name] = runs.Test
			}
		}
	}
	return a
}

func (a additions) addTo(d Document) {
	for name, p := range d.Policies {
		p.Test, p.Bandwidth, p.Created = a.Policies[name].Test, a.Policies[name].Bandwidth, a.Policies[name].Created
		p.OperatorBackups = a.Policies[name].OperatorBackups
		d.Policies[name] = p
	}
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			runs.Test = a.Tests[uuid+" "+name]
			g.Runs[name] = runs
		}
		g.GuestAdditions = a.Guests[uuid]
		d.Guests[uuid] = g
	}
}
