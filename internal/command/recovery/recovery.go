// Package recovery completes or undoes the commands that a failed host has left unfinished, so that their guests can start.
package recovery

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/migrate"
	"virtlvm/internal/command/move"
	"virtlvm/internal/command/restore"
	"virtlvm/internal/command/snapshot"
	"virtlvm/internal/command/volume"
	"virtlvm/internal/libvirt/running"
)

// recoveries are by the kind in a record.Intent.
var recoveries = map[string]deps.Recovery{
	api.KindVolumeMove:     move.Recover,
	api.KindBackupRestore:  restore.Recover,
	api.KindSnapshotCreate: snapshot.Recover,
	api.KindSnapshotRevert: snapshot.Recover,
	api.KindSnapshotDelete: snapshot.Recover,
}

// Guest prepares the start of a guest on this host, and reports whether it had an unfinished command. After an error,
// the start may still be tried: the tags of the volumes refuse it if necessary.
func Guest(ctx context.Context, d deps.Deps, uuid string) (found bool, err error) {
	ctx = view.New(ctx)
	if now, err := d.Guests.Observe(); err != nil || now.Liveness(uuid, "") != running.Gone {
		return false, err
	}
	for last := ""; ; found = true { // an obsolete intent can hide a snapshot command
		rec, _ := d.Records().Read(ctx, uuid, "") // the hook refuses a guest that depends on an unreadable record
		intent, err := rec.Unfinished()
		switch {
		case err != nil:
			return found, err
		case intent.Command == "", intent.Command == last:
			more, err := volumes(ctx, d, uuid)
			if err == nil {
				_ = d.Updater().Repair(ctx, uuid) // the start reports what is wrong
			}
			return found || more, err
		case recoveries[intent.Kind] == nil:
			return true, deps.Unsupported("this release cannot finish the interrupted command %s (%s); upgrade %s", intent.Command, intent.Kind, d.Host)
		}
		last = intent.Command
		takeOver := func() error { return d.Intents().TakeOver(ctx, uuid, last, recoveries[intent.Kind].With(ctx, d)) }
		if err := inTurn(ctx, d, last, intent.Kind, takeOver); err != nil {
			return true, err
		}
	}
}

// volumes recovers the commands whose state is in the tags of a disk.
func volumes(ctx context.Context, d deps.Deps, uuid string) (found bool, err error) {
	dom, err := d.Local().Definition("", uuid)
	for i := 0; dom != nil && i < len(dom.Disks) && err == nil; i++ {
		v, _, _ := d.VolumeOf(ctx, dom, dom.Disks[i]) // the hook reports a missing volume
		followed, failed := followOverlay(ctx, d, dom, dom.Disks[i], v)
		if failed != nil {
			return true, failed
		}
		found = found || followed
		if key := volume.Interrupted(v); key != "" {
			found, err = true, inTurn(ctx, d, key, v.Name(), func() error { return volume.Recover(ctx, d, v) })
		} else if key := migrate.Interrupted(v); key != "" {
			found = true
			err = inTurn(ctx, d, key, api.KindGuestMove, func() error { return migrate.Recover(ctx, d, uuid, v) })
		}
		if err == nil && !followed {
			err = volume.RecoverPull(ctx, d, v, dom.Disks[i])
		}
	}
	return found, err
}

// inTurn runs the recovery of a command unless this host is executing that command.
func inTurn(ctx context.Context, d deps.Deps, key, what string, run func() error) error {
	leave, alone := d.Commands().Adopt(ctx, key)
	if !alone {
		return deps.InUse("command %s (%s) is still running on %s", key, what, d.Host)
	}
	defer leave()
	if err := run(); err != nil {
		return fmt.Errorf("cannot finish command %s (%s): %w", key, what, err)
	}
	api.Warn(ctx, api.WarnRecovered, "", "the interrupted command %s (%s) was completed or undone first", key, what)
	return nil
}
