package monitor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/libvirt/domain"
)

// snapshots reports old snapshots, whose layers take ever more space. It includes libvirt's own.
func (g Guests) snapshots(ctx context.Context) (all []*alarm.Problem, _ error) {
	age := g.SnapshotAge()
	defined, err := g.defined()
	if err != nil || age == 0 {
		return nil, err
	}
	for _, dom := range defined {
		created := domain.SnapshotTimes(filepath.Join(g.MetadataDir, "snapshot", filepath.Base(dom.Name)))
		if err := g.addSnapshots(ctx, dom.UUID, created); err != nil {
			return nil, err
		}
		about := alarm.About{Guest: dom.Name, Name: period(age)}
		for name, at := range created {
			if g.Now().Sub(at) > age {
				about.Objects = append(about.Objects, name)
			}
		}
		if len(about.Objects) > 0 {
			all = append(all, alarm.OldSnapshot.Raise(about))
		}
	}
	return all, nil
}

// addSnapshots reads a guest's record only if the last listing has layers of the guest.
func (g Guests) addSnapshots(ctx context.Context, uuid string, created map[string]time.Time) error {
	if len(g.Engine.CachedTagged(model.TagLayer+uuid)) == 0 {
		return nil
	}
	r, err := g.Records.Read(ctx, uuid, "")
	if errors.Is(err, record.ErrNone) || record.IsDamaged(err) { // one record must not hide the snapshots of other guests
		return nil
	} else if err != nil {
		return err
	}
	tree, err := record.Snapshots.Read(r)
	if err != nil {
		return nil //nolint:nilerr // likewise
	}
	for _, s := range tree.Snapshots {
		created[s.Name] = s.Created
	}
	return nil
}

func period(d time.Duration) string {
	const day = 24 * time.Hour
	if d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}
