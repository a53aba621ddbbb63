package policy

import (
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// Deletion is the record that guest.delete has removed a guest with backups. Without one, a guest is only missing, and none of its
// backups expires.
type Deletion struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
	// Places has the directories and remotes that may have its backups, each with the policies whose backups have expired there.
	Places map[string][]string `json:"places"`
}

// CoversAll reports whether all backups of the guest were made before its deletion. A later one proves that it has come back.
func (d Deletion) CoversAll(backups backupdir.Catalog) bool {
	return !d.At.IsZero() && !slices.ContainsFunc(backups, func(entry backupdir.Entry) bool { return entry.Time().After(d.At) })
}

// EndOf returns when the backups of a policy expire in a place, or zero if they stay.
func (d Deletion) EndOf(p api.BackupPolicy, place string) time.Time {
	_, isRecorded := d.Places[place]
	usesPlace := place == p.Dir || place == p.CopyTo
	isActive := p.KeepDeleted > 0 && p.Resume == nil // a policy that is suspended may share its places with the original cluster
	if !isRecorded || !usesPlace || !isActive {
		return time.Time{}
	}
	return d.At.Add(time.Duration(p.KeepDeleted) * time.Second)
}

// Expiry returns when a backup in a place expires because its guest was deleted, or zero if it stays. Only the policy that has made a
// backup can end it.
func (d Document) Expiry(m backupdir.Manifest, place string) time.Time {
	p, exists := d.Policies[m.Policy]
	isOwn := exists && backupdir.Rules{Policy: p.Name, Since: p.Created}.Covers(m)
	if !isOwn {
		return time.Time{}
	}
	return d.Deleted[m.UUID].EndOf(p, place)
}

// NoteExpired records that the backups of some policies have expired in a place.
func (d Document) NoteExpired(uuid, place string, policies []string) {
	if done, isRecorded := d.Deleted[uuid].Places[place]; isRecorded {
		d.Deleted[uuid].Places[place] = api.SortedSet(slices.Concat(done, policies))
	}
}

// NoteEmptied records that a place has no backup of a guest any more. The record of a deletion ends with its last place.
func (d Document) NoteEmptied(uuid, place string) {
	delete(d.Deleted[uuid].Places, place)
	if len(d.Deleted[uuid].Places) == 0 {
		delete(d.Deleted, uuid)
	}
}

// deletions is a section of its own, because release 0.6.0 removes the main one when it has no policy and no guest.
type deletions struct {
	Version int                 `json:"version"`
	Guests  map[string]Deletion `json:"guests"` // by UUID
}

var deletionsSection = record.Section[deletions]{
	Document: model.SectionDeletedGuests, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *deletions { return deletionsOf(Document{}) },
	Empty: func(d *deletions) bool { return len(d.Guests) == 0 },
}

func deletionsOf(d Document) *deletions {
	return &deletions{Version: model.SectionDeletedGuests.Version, Guests: d.Deleted}
}

func (s deletions) addTo(d *Document) {
	d.Deleted = map[string]Deletion{}
	maps.Copy(d.Deleted, s.Guests)
}
