package policy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

const section = "backup"

// Route is the peer route that takes a Notice.
const Route = "/v1/peer/backup/notice"

// Notice is a hint for another host. An empty one only finds out whether that host runs policies.
type Notice struct {
	Changed bool `json:"changed,omitempty"` // read the document again
	// Guest is the UUID of a stopped guest whose current copy the receiver has, and which has a run that is due.
	Guest string `json:"guest,omitempty"`
}

// Engine is the part of the engine that a Store uses.
type Engine interface {
	CachedTagged(tag string) []model.Volume
	ReleaseHolds(ctx context.Context, key string) error
}

// Store keeps the Document in the record of the cluster.
type Store struct {
	Records record.Store
	Engine  Engine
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
				return Document{}, cmp.Or(err, error(api.NewError(api.KindLocking, "cannot read the backup policies: volume group "+known[0].VG+" was not found; check its storage paths")))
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
	d := Document{Version: Version, Policies: map[string]api.BackupPolicy{}, Guests: map[string]Guest{}}
	if data, found := r.Sections[section]; found {
		if err := json.Unmarshal(data, &d); err != nil || d.Version != Version {
			return Document{}, api.NewError(api.KindUnsupported, fmt.Sprintf("cannot read the backup policies in %s: a newer version of virtlvm has written them; upgrade this host", r.Volume.Name()))
		}
	}
	return d, nil
}

// Update changes the document under the record's lock, and releases all holds of w. A missing record is created in vg,
// unless that is empty, and an empty one is removed.
func (s Store) Update(ctx context.Context, w activation.Work, vg string, change func(Document) error) (d Document, err error) {
	defer func() { _ = s.Engine.ReleaseHolds(context.WithoutCancel(ctx), w.Key) }() // reconciliation retries
	wr, err := s.Records.Open(ctx, w, model.ClusterRecord, "", vg)
	if errors.Is(err, record.ErrNone) {
		return decode(record.Record{})
	} else if kind := api.KindOf(err); kind == api.KindHeld || kind == api.KindInUse {
		return d, api.WrapError(api.KindUnknown, fmt.Sprintf("the backup policies are being updated: %v", cmp.Or(errors.Unwrap(err), err)), err)
	} else if err != nil {
		return d, err
	}
	if d, err = decode(wr.Record); err != nil {
		return d, err
	}
	refusal := change(d)
	if len(d.Policies)+len(d.Guests) == 0 {
		delete(wr.Sections, section)
		return d, cmp.Or(wr.Save(ctx), wr.RemoveIfEmpty(ctx), refusal)
	}
	data, err := json.Marshal(d)
	if err = cmp.Or(refusal, err); err != nil || bytes.Equal(data, wr.Sections[section]) {
		return d, err
	}
	wr.Sections[section] = data
	return d, wr.Save(ctx)
}
