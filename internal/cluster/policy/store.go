package policy

import (
	"cmp"
	"context"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

var section = record.Section[Document]{
	Document: model.SectionBackup, What: "backup policies", KeepsUnknown: true,
	New: func(record.Record) *Document {
		return &Document{Version: Version, Policies: map[string]api.BackupPolicy{}, Guests: map[string]Guest{}}
	},
	Empty: func(d *Document) bool { return len(d.Policies)+len(d.Guests) == 0 },
}

// CallNotice takes a Notice.
var CallNotice = api.PeerCall[Notice, api.None]{Path: "/v1/peer/backup/notice"}

// Notice is a hint for another host. An empty one only finds out whether that host runs policies.
type Notice struct {
	Changed bool `json:"changed,omitempty"` // read the document again
	// Guest is the UUID of a stopped guest whose current copy the receiver has, and which has a run that is due.
	Guest string `json:"guest,omitempty"`
}

// Engine is the part of the engine that a Store uses.
type Engine interface {
	CachedTagged(tag string) []model.Volume
}

// Store keeps the Document in the record of the cluster.
type Store struct {
	Records record.Store
	Engine  Engine
	// Wait is how long Update waits for the lock of the record.
	Wait time.Duration
}

// Read returns the document, which is empty if there is none. It takes no lock.
func (s Store) Read(ctx context.Context) (Document, error) {
	r, err := s.Records.Read(ctx, model.ClusterRecord, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return Document{}, api.WrapError(api.KindOf(err), "cannot read the backup policies: "+err.Error(), err)
	}
	if errors.Is(err, record.ErrNone) && r.Volume.VG == "" {
		if known := s.listed(); len(known) > 0 {
			if all, err := s.Records.Engine.Inventory(ctx, known[0].VG); all == nil {
				missing := api.Errorf(api.KindLocking, "cannot read the backup policies: volume group %s was not found; "+
					"check its storage paths or, if it is lost, "+
					"see 'Lost storage' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md", known[0].VG)
				return Document{}, cmp.Or[error](err, missing)
			}
		}
	}
	return decode(r)
}

func (s Store) listed() []model.Volume {
	return s.Engine.CachedTagged(model.TagRecord + model.ClusterRecord)
}

// ReadIfListed is Read, but runs no program unless the latest listings of the VGs contain the record.
func (s Store) ReadIfListed(ctx context.Context) (Document, error) {
	if len(s.listed()) == 0 {
		return decode(record.Record{})
	}
	return s.Read(ctx)
}

func decode(r record.Record) (Document, error) {
	d, err := section.Read(r)
	more, unread := additionsSection.Read(r)
	more.addTo(*d)
	offsite, alsoUnread := copiesSection.Read(r)
	offsite.addTo(*d)
	compared, comparisonsErr := comparisonsSection.Read(r)
	compared.addTo(*d)
	known, remotesErr := remotesSection.Read(r)
	known.addTo(d)
	results, offsiteErr := offsiteSection.Read(r)
	results.addTo(*d)
	deleted, deletionsErr := deletionsSection.Read(r)
	deleted.addTo(d)
	d.Volume = r.Volume
	return *d, cmp.Or(err, unread, alsoUnread, comparisonsErr, remotesErr, offsiteErr, deletionsErr)
}

// Update changes the document under the record's lock. A missing record is created in one of
// vgs, if any are given.
func (s Store) Update(ctx context.Context, w activation.Owner, vgs []string, change func(Document) error) (d Document, err error) {
	err = s.Records.WithCluster(ctx, w, vgs, s.Wait, func(wr *record.Writer) (err error) {
		if d, err = decode(wr.Record); err != nil {
			return err
		}
		if err := change(d); err != nil {
			return err
		}
		if err := errors.Join(additionsSection.Put(wr, additionsOf(d)), copiesSection.Put(wr, copiesOf(d))); err != nil {
			return err
		}
		if err := errors.Join(comparisonsSection.Put(wr, comparisonsOf(d)), remotesSection.Put(wr, remotesOf(d))); err != nil {
			return err
		}
		if err := offsiteSection.Put(wr, offsiteOf(d)); err != nil {
			return err
		}
		if err := deletionsSection.Put(wr, deletionsOf(d)); err != nil {
			return err
		}
		return section.Save(ctx, wr, &d)
	})
	if errors.Is(err, record.ErrNone) && len(vgs) == 0 {
		return decode(record.Record{})
	}
	return d, err
}
