package move

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// libvirt changes the executor's definition at a pivot. If that host fails then, another can start the guest on the source. A
// destination volume is tagged as outdated first, but a file has no tags. Once it is back, the executor must therefore not
// take its own definition for proof that the file is current.

// recoverAfterReturn precedes every Finish. It completes or undoes the executor's own intent, and fails while such a definition
// could decide the move.
func (k mover) recoverAfterReturn(ctx context.Context, cmd command.Command, plan movePlan) error {
	doubted, err := k.doubtedFiles(ctx, cmd.Key, plan)
	if err != nil {
		return err
	}
	if len(doubted) == 0 {
		return k.recoverOwn(ctx, cmd.Key, plan)
	}

	if !k.Registry.Registered(plan.UUID) {
		if err := k.checkNoLaterRun(ctx, plan, doubted[0]); err != nil {
			return err
		}
		return k.recoverOwn(ctx, cmd.Key, plan)
	}

	if err := k.recoverOwn(ctx, cmd.Key, plan); err != nil {
		return err
	}
	return k.installStoredDefinition(ctx, cmd.Key, plan)
}

// doubtedFiles returns the disks of a live move that only this host's definition has on their destination files: the
// guest is not running here, and their sources are still usable.
func (k mover) doubtedFiles(ctx context.Context, key string, plan movePlan) ([]moveDisk, error) {
	if !plan.running() {
		return nil, nil
	}

	var doubted []moveDisk
	for _, disk := range plan.Disks {
		if !disk.toFile() {
			continue
		}
		status, err := k.observeLive(plan, disk, model.VolumeID{})
		if err != nil {
			return nil, err
		}
		if status.location != noGuest {
			return nil, nil // the running guest shows where its disks are
		}

		defined, _, err := k.definedAt(disk, disk.Users[0], model.VolumeID{})
		if err != nil {
			return nil, err
		}
		if defined != onDest {
			continue
		}

		src, err := k.observeSource(ctx, key, disk)
		if err != nil {
			return nil, err
		}
		if src.usable() {
			doubted = append(doubted, disk)
		}
	}
	return doubted, nil
}

// installStoredDefinition installs the stored definition of a registered guest, unless the record takes this host's. It fails
// while the two disagree about a doubted file.
func (k mover) installStoredDefinition(ctx context.Context, key string, plan movePlan) error {
	tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, plan.UUID)) // the result is verified below
	doubted, err := k.doubtedFiles(ctx, key, plan)
	if err != nil || len(doubted) == 0 {
		return err
	}

	entry, _ := k.Registry.Lookup(plan.UUID)
	if entry.Guest == nil || entry.Err != nil {
		return refuse.Undetermined("waiting for the record of guest %s", plan.Guest)
	}
	stored, err := domain.Parse([]byte(entry.Guest.Definition.XML))
	if err != nil {
		return err
	}

	for _, disk := range doubted {
		status, _, err := k.observeDisk(stored, disk, disk.target(), model.VolumeID{})
		if err != nil {
			return err
		}
		if status.location != onDest {
			return refuse.Undetermined("waiting for the definition of guest %s on %s to agree with its record", plan.Guest, k.Host)
		}
	}
	return nil
}

// checkNoLaterRun fails if another host has run an unregistered guest since this host's definition last changed.
func (k mover) checkNoLaterRun(ctx context.Context, plan movePlan, disk moveDisk) error {
	host, err := k.Lookup().LaterRun(ctx, plan.UUID, k.Host)
	if host == "" {
		return err
	}
	return refuse.Undetermined("guest %s has run on %s since, so %s may be newer than %s, which its definition on %s has; "+
		"correct that definition with %s, then run 'virtlvm command resolve ID'",
		plan.Guest, host, disk.Volume, disk.Dest, k.Host, api.Advise("virsh edit"))
}

// recoverOwn completes or undoes the executor's own intent if the guest has stopped during a live move, or the host has restarted.
func (k mover) recoverOwn(ctx context.Context, key string, plan movePlan) error {
	guests, err := k.Guests.Observe()
	if err != nil {
		return err
	}
	owner := plan.Owner
	if owner.UUID == "" || guests.Liveness(owner.UUID, owner.Guest) != running.Gone {
		return nil
	}
	if !plan.running() && slices.Contains(k.Engine.Holding(), key) {
		return nil // the offline move still has its holds, so the host has not restarted
	}
	intended, err := k.hasIntent(ctx, key, plan)
	if !intended {
		return err
	}

	err = k.Intents().TakeOver(ctx, owner.UUID, key, deps.IntentRecovery(Recover).With(ctx, k.Deps))
	if record.Locked(err) && k.runsAnywhere(ctx, owner.UUID) {
		return nil // the intent is obsolete
	}
	return err
}

// runsAnywhere reports whether a guest is known to be running on some host.
func (k mover) runsAnywhere(ctx context.Context, uuid string) bool {
	guest, err := k.Lookup().Identify(ctx, lookup.Query{UUID: uuid})
	tolerate.Log(ctx, "find a guest", err)
	return guest.Running()
}
