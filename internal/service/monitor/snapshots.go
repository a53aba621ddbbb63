package monitor

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/libvirt/domain"
)

// expiryGrace is the time that the deletion of an expired snapshot has before the snapshot counts as old.
const expiryGrace = api.Day

// snapshots reports old snapshots, whose layers take ever more space. It includes libvirt's own.
func (g Guests) snapshots(ctx context.Context) (all []*alarm.Problem, _ error) {
	age := g.SnapshotAge()
	defined, err := g.defined()
	if err != nil || age == 0 {
		return nil, err
	}
	for _, dom := range defined {
		created := map[string]time.Time{}
		if err := g.addSnapshots(ctx, dom.UUID, created); err != nil {
			return nil, err
		}
		ofLibvirt := g.olderThan(age, domain.SnapshotTimes(filepath.Join(g.MetadataDir, "snapshot", filepath.Base(dom.Name))))
		about := alarm.About{Guest: dom.Name, Name: api.FormatPeriod(age), Objects: slices.Concat(ofLibvirt, g.olderThan(age, created))}
		if len(ofLibvirt) > 0 { // they also prevent the deletion of the others
			about.Remedy = api.Textf("delete those of libvirt with commands such as %s, or raise the limit with %s",
				api.Advise("virsh snapshot-delete %s %s", dom.Name, ofLibvirt[0]),
				api.Advise("virtlvm cluster set --snapshot-age PERIOD")).Message
		}
		if len(about.Objects) > 0 {
			all = append(all, alarm.OldSnapshot.Raise(about))
		}
	}
	return all, nil
}

// olderThan returns the sorted names of the snapshots that have an age.
func (g Guests) olderThan(age time.Duration, created map[string]time.Time) (names []string) {
	for name, at := range created {
		if g.Now().Sub(at) > age {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// addSnapshots leaves out the snapshots that have yet to expire. It reads a guest's record only if the last listing has layers of it.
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
	expiries, _ := record.SnapshotExpiries.Read(r) //nolint:errcheck // no snapshot expires then
	for _, s := range tree.Snapshots {
		if g.Now().Sub(expiries.Of(s)) > expiryGrace {
			created[s.Name] = s.Created
		}
	}
	return nil
}
