package expire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/libvirt/domain"
)

// Snapshots finds the expired snapshots of the guests that run on this host, or that it defines and that run nowhere.
type Snapshots struct {
	Host        string
	Records     record.Store
	Tagged      func(tag string) []model.Volume // from the last listing
	Definitions func() ([]*domain.Domain, error)
	Guests      func(context.Context) (api.ClusterGuests, error)
}

// Find is a Source. It asks the other hosts only if a snapshot has expired.
func (s Snapshots) Find(ctx context.Context, now time.Time) (all []Item, unread error) {
	defined, err := s.Definitions()
	if err != nil {
		return nil, err
	}
	cluster := lazy.Values(func() (api.ClusterGuests, error) { return s.Guests(ctx) })
	for _, dom := range defined {
		items, err := s.expired(ctx, dom, now)
		unread = errors.Join(unread, err)
		if len(items) == 0 {
			continue
		}
		guests, err := cluster()
		if err != nil {
			return nil, err
		}
		rank, isResponsible := s.turn(guests, dom.UUID)
		if !isResponsible {
			continue
		}
		for _, item := range items {
			item.rank = rank
			all = append(all, item)
		}
	}
	return all, unread
}

// expired reads a guest's record only if the last listing has layers of the guest.
func (s Snapshots) expired(ctx context.Context, dom *domain.Domain, now time.Time) ([]Item, error) {
	if len(s.Tagged(model.TagLayer+dom.UUID)) == 0 {
		return nil, nil
	}
	stored, err := s.Records.Read(ctx, dom.UUID, "")
	if errors.Is(err, record.ErrNone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	tree, err := record.Snapshots.Read(stored)
	if err != nil {
		return nil, err
	}
	expiries, err := record.SnapshotExpiries.Read(stored)
	if err != nil {
		return nil, err
	}

	var items []Item
	for _, snap := range tree.Snapshots {
		if ends := expiries.Of(snap); !ends.IsZero() && !ends.After(now) {
			items = append(items, snapshotItem(dom.Name, snap, ends))
		}
	}
	return items, nil
}

func snapshotItem(guest string, snap chain.Snapshot, ends time.Time) Item {
	args := api.SnapshotDeleteArgs{Guest: guest, Name: snap.Name, Created: snap.Created, Expired: true}
	return Item{
		key:     fmt.Sprintf("snapshot %q of guest %s", snap.Name, guest),
		began:   snap.Created,
		ends:    ends,
		request: command.NewRequest(api.KindSnapshotDelete, "", args),
		overdue: *alarm.ExpiredSnapshot.Raise(alarm.About{Guest: guest, Objects: []string{snap.Name}}),
	}
}

// turn returns the rank of this host for a guest.
func (s Snapshots) turn(all api.ClusterGuests, uuid string) (rank int, isResponsible bool) {
	for _, g := range all.Guests {
		if g.UUID != uuid {
			continue
		}
		if g.Host != "" {
			return 0, g.Host == s.Host
		}
		awaitsRestart := g.HA != nil && g.Wanted == "running" && g.HA.State != string(registration.Failed)
		return rankOf(s.Host, g.DefinedOn, uuid), !awaitsRestart // the locks of a merge would delay it
	}
	return 0, false
}
