package snapshot

import (
	"context"
	"maps"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
)

// lifetime returns the time after which a new snapshot expires, or 0 if it never does.
func lifetime(args api.SnapshotCreateArgs) (time.Duration, error) {
	if args.ExpiresIn == 0 {
		return 0, nil
	}
	return api.AgeOf("time until the expiry", args.ExpiresIn)
}

// setExpiry gives a new snapshot its expiry, which is stored with the intent.
func (k creation) setExpiry(ctx context.Context, guest *subject, args api.SnapshotCreateArgs, snap *chain.Snapshot) error {
	period, err := lifetime(args)
	if err != nil || period == 0 {
		return err
	}
	guest.newExpiry = map[string]record.Expiry{snap.Command: {Name: snap.Name, At: k.Clock.Latest(ctx).Add(period)}}
	return nil
}

// putExpiries brings the expiries up to date, for the write that stores the tree. It leaves a section alone that it cannot read,
// unless it has something to add: no snapshot expires then.
func (s *subject) putExpiries() error {
	stored, err := record.SnapshotExpiries.Read(s.record.Record)
	if err != nil && s.newExpiry == nil {
		return nil //nolint:nilerr // the other commands must go on working
	}
	if err != nil {
		return err
	}

	current := map[string]record.Expiry{}
	maps.Copy(current, stored.Snapshots)
	maps.Copy(current, s.newExpiry)
	maps.DeleteFunc(current, func(key string, _ record.Expiry) bool { return !s.hasPending(key) && !s.hasSnapshotBy(key) })
	stored.Snapshots = current
	return record.SnapshotExpiries.Put(s.record, stored)
}

// checkSelected refuses a snapshot that is not the one which a deletion is meant for.
func (k deletion) checkSelected(ctx context.Context, guest *subject, args api.SnapshotDeleteArgs) error {
	snap, err := guest.snapshot(args.Name)
	if err != nil {
		return err
	}
	if !args.Created.IsZero() && !args.Created.Equal(snap.Created) {
		return api.Errorf(api.KindNotFound, "snapshot %q of guest %s was created at another time; see %s",
			snap.Name, guest.Guest, api.Advise("virtlvm snapshot list %s", guest.Guest))
	}
	if args.Expired {
		if err := k.checkExpired(ctx, guest, snap); err != nil {
			return err
		}
	}
	if args.Expired || !args.Created.IsZero() {
		return guest.checkExpendable(snap)
	}
	return nil
}

func (k deletion) checkExpired(ctx context.Context, guest *subject, snap *chain.Snapshot) error {
	clock, err := k.Clock.Read(ctx)
	if err != nil {
		return err
	}
	expires := guest.expiries.Of(*snap)
	if expires.IsZero() || !clock.Reached(snap.Created, expires) {
		return refuse.InUse("snapshot %q of guest %s has not expired; see %s",
			snap.Name, guest.Guest, api.Advise("virtlvm snapshot list %s", guest.Guest))
	}
	return nil
}

// checkExpendable refuses to delete a snapshot that nobody has named if it has a former disk of the guest.
func (s *subject) checkExpendable(snap *chain.Snapshot) error {
	if !s.hasFormerDisk(snap) {
		return nil
	}
	return refuse.InUse("snapshot %q of guest %s contains a disk that has since been detached or replaced, as by a restore; "+
		"if that disk is not needed, run %s", snap.Name, s.Guest, api.Advise("virtlvm snapshot delete %s %s", s.Guest, snap.Name))
}

// hasFormerDisk reports whether the deletion of a snapshot would merge or remove the layers of a disk that the guest no longer has.
// An administrator may need those, as to undo a restore. A deletion that has begun must be finished regardless.
func (s *subject) hasFormerDisk(snap *chain.Snapshot) bool {
	hasBegun := s.Pending != nil && s.Pending.Op == chain.Delete && s.Pending.Snapshot == snap.Name
	return !hasBegun && len(s.retainedDisks(snap.Disks)) < len(snap.Disks)
}
