package failoverstate

import (
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

const (
	lockTimeout = 30 * time.Second
	// relocateAfter is how long the location of the record is trusted. A pvmove leaves an outdated copy there.
	relocateAfter = time.Minute
)

// Read returns the current Board.
func Read(ctx context.Context, s record.Store) (*State, error) {
	rec, err := s.Read(view.New(ctx), model.ClusterRecord, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return nil, err
	}
	return Section.Read(rec)
}

// Update changes the Board under the lock of the record, which it creates in one of vgs if necessary.
func Update(ctx context.Context, s record.Store, key string, vgs []string, change func(*State)) error {
	ctx = view.New(ctx)
	return s.WithCluster(ctx, activation.Owner{Key: key}, vgs, lockTimeout, func(wr *record.Writer) error {
		return Section.Update(ctx, wr, func(b *State) error {
			change(b)
			return nil
		})
	})
}

// Poller reads the Board often, and so mostly without LVM. Only one goroutine may use it.
type Poller struct {
	volume   model.Volume
	segments []lvm.Extent
	located  time.Duration // uptime
	last     record.Record
}

// Read returns the Board. listed are the volumes with the tag of the cluster's record in the latest listing.
func (p *Poller) Read(ctx context.Context, s record.Store, listed []model.Volume, uptime time.Duration) (*State, error) {
	i := slices.IndexFunc(listed, func(v model.Volume) bool { return !v.Retired() })
	if i < 0 {
		return Section.New(record.Record{}), nil
	}
	ctx = view.Ensure(ctx)
	v := listed[i]
	if v.ID != p.volume.ID || uptime-p.located > relocateAfter {
		all, err := s.Engine.Segments(ctx, v.VG)
		if err != nil {
			return nil, err
		}
		*p = Poller{volume: v, segments: all[v.LV], located: uptime}
	}
	rec, err := s.ReadChanged(ctx, v, p.segments, p.last.Generation)
	switch {
	case errors.Is(err, record.ErrNone):
		p.last = record.Record{}
	case err != nil:
		return nil, err
	case rec.Sections != nil:
		p.last = rec
	}
	return Section.Read(p.last)
}
