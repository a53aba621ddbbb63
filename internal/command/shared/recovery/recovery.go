// Package recovery completes or undoes the commands that a failed host has left unfinished, so that their guests can start.
package recovery

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Guest prepares the start of a guest on this host, and reports whether it had an unfinished command. After an error,
// the start may still be tried: the tags of the volumes refuse it if necessary.
func Guest(ctx context.Context, d deps.Deps, uuid string) (found bool, err error) {
	ctx = view.New(ctx)
	if now, err := d.Guests.Observe(); err != nil || now.Liveness(uuid, "") != running.Gone {
		return false, err
	}
	types := d.Types(d)
	for last := ""; ; found = true { // an obsolete intent can hide a snapshot command
		rec, unread := d.Records().Read(ctx, uuid, "")
		tolerate.Log(ctx, "read a guest record", unread) // the hook refuses a guest that depends on an unreadable record
		intent, err := rec.Unfinished()
		if err != nil {
			return found, err
		}
		finish := intentRecovery(types, intent.Kind)
		switch {
		case intent.Command == "", intent.Command == last:
			more, err := volumes(ctx, d, types, uuid)
			if err == nil {
				discardErr := d.Editor().Edit(ctx, definition.NoCommand, definition.Guest{UUID: uuid}, definition.SafeDiscards())
				tolerate.Log(ctx, "remove the discard settings of a guest", discardErr) // an alarm reports the running guest
				repairErr := d.Editor().Edit(ctx, definition.NoCommand, definition.Guest{UUID: uuid}, definition.Repair())
				tolerate.Log(ctx, "repair the definition of a guest", repairErr) // the start reports what is wrong
			}
			return found || more, err
		case finish == nil:
			return true, refuse.Unsupported("this release cannot finish the interrupted command %s (%s); upgrade %s",
				intent.Command, intent.Kind, d.Host)
		}
		last = intent.Command
		takeOver := func() error { return d.Intents().TakeOver(ctx, uuid, last, finish.With(ctx, d)) }
		if err := inTurn(ctx, d, last, intent.Kind, takeOver); err != nil {
			return true, err
		}
	}
}

// intentRecovery returns what a type declares for its intents, or nil.
func intentRecovery(types []deps.Type, name string) deps.IntentRecovery {
	for _, t := range types {
		if t.Name == name {
			return t.Recovery.Intent
		}
	}
	return nil
}

// volumes recovers the commands whose state is in the tags of a disk.
func volumes(ctx context.Context, d deps.Deps, types []deps.Type, uuid string) (found bool, _ error) {
	dom, err := d.Local().Definition("", uuid)
	if err != nil || dom == nil {
		return false, err
	}
	for _, disk := range dom.Disks {
		v, _, err := d.GuestDisks().VolumeOf(ctx, dom, disk)
		tolerate.Log(ctx, "find the volume of a disk", err) // the hook refuses a volume that needs a recovery
		followed, err := followOverlay(ctx, d, dom, disk, v)
		if err != nil {
			return true, err
		}
		interrupted, err := finishTagged(ctx, d, types, uuid, v)
		found = found || followed || interrupted
		if err == nil && !followed {
			err = repairChain(ctx, d, types, v, disk)
		}
		if err != nil {
			return found, err
		}
	}
	return found, nil
}

// finishTagged recovers the command that has left its tags on a volume, if there is one.
func finishTagged(ctx context.Context, d deps.Deps, types []deps.Type, uuid string, v model.Volume) (found bool, _ error) {
	for _, t := range types {
		if t.Recovery.Interrupted == nil {
			continue
		}
		if key := t.Recovery.Interrupted(v); key != "" {
			return true, inTurn(ctx, d, key, v.Name(), func() error { return t.Recovery.Volume(ctx, d, uuid, v) })
		}
	}
	return false, nil
}

func repairChain(ctx context.Context, d deps.Deps, types []deps.Type, v model.Volume, disk domain.Disk) error {
	for _, t := range types {
		if t.Recovery.Chain == nil {
			continue
		}
		if err := t.Recovery.Chain(ctx, d, v, disk); err != nil {
			return err
		}
	}
	return nil
}

// inTurn runs the recovery of a command unless this host is executing that command.
func inTurn(ctx context.Context, d deps.Deps, key, what string, run func() error) error {
	leave, alone := d.Commands().Adopt(ctx, key)
	if !alone {
		return refuse.InUse("command %s (%s) is still running on %s", key, what, d.Host)
	}
	defer leave()
	if err := run(); err != nil {
		return fmt.Errorf("cannot finish command %s (%s): %w", key, what, err)
	}
	api.Warn(ctx, api.WarnRecovered, "", "the interrupted command %s (%s) was completed or undone first", key, what)
	return nil
}
