package move

import (
	"context"
	"slices"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// libvirt changes the executor's definition at a pivot. If that host fails then, another can start the guest on the source. A
// destination volume is tagged as outdated first, but a file has no tags. Once it is back, the executor must therefore not
// take its own definition for proof that the file is current.

// recoverAfterReturn is recoverOwn, but fails while such a definition could decide the move.
func (k mover) recoverAfterReturn(ctx context.Context, c command.Command, p movePlan) error {
	doubted, err := k.doubtedFiles(ctx, c.Key, p)
	if err != nil {
		return err
	}
	if len(doubted) == 0 {
		return k.recoverOwn(ctx, c.Key, p)
	}
	if !k.Registered(p.UUID) {
		if err := k.checkNoLaterRun(ctx, p, doubted[0]); err != nil {
			return err
		}
		return k.recoverOwn(ctx, c.Key, p)
	}
	if err := k.recoverOwn(ctx, c.Key, p); err != nil {
		return err
	}
	return k.followRecord(ctx, c.Key, p)
}

// doubtedFiles returns the disks of a live move that only this host's definition has on their destination files.
func (k mover) doubtedFiles(ctx context.Context, key string, p movePlan) (doubted []moveDisk, _ error) {
	for _, d := range p.Disks {
		if !p.running() || !d.toFile() {
			continue
		}
		live, err := k.observe(p, d, model.VolumeID{})
		if err != nil || live.disk != noGuest {
			return nil, err
		}
		defined, _, err := k.definedAt(d, d.Users[0], model.VolumeID{})
		if err != nil {
			return nil, err
		}
		if defined != onDest {
			continue
		}
		src, err := k.source(ctx, key, d)
		if err != nil {
			return nil, err
		}
		if src.exists && !src.superseded {
			doubted = append(doubted, d)
		}
	}
	return doubted, nil
}

// followRecord installs the stored definition, unless the record takes this host's.
func (k mover) followRecord(ctx context.Context, key string, p movePlan) error {
	tolerate.Log(ctx, "update a guest from its record", k.Registry.Refresh(ctx, p.UUID)) // the result is verified
	doubted, err := k.doubtedFiles(ctx, key, p)
	if err != nil || len(doubted) == 0 {
		return err
	}
	e, _ := k.Registry.Lookup(p.UUID)
	if e.Guest == nil || e.Err != nil {
		return deps.Undetermined("waiting for the record of guest %s", p.Guest)
	}
	stored, err := domain.Parse([]byte(e.Guest.Definition.XML))
	if err != nil {
		return err
	}
	for _, d := range doubted {
		at, _, err := k.observeDisk(stored, d, d.target(), model.VolumeID{})
		if err != nil {
			return err
		}
		if at.disk != onDest {
			return deps.Undetermined("waiting for the definition of guest %s on %s to agree with its record", p.Guest, k.Host)
		}
	}
	return nil
}

func (k mover) checkNoLaterRun(ctx context.Context, p movePlan, d moveDisk) error {
	host, err := k.Lookup().LaterRun(ctx, p.UUID, k.Host)
	if host == "" {
		return err
	}
	return deps.Undetermined("guest %s has run on %s since, so %s may be newer than %s, which its definition on %s has; "+
		"correct that definition with 'virsh edit', then run 'virtlvm command resolve'", p.Guest, host, d.Volume, d.Dest, k.Host)
}

// recoverOwn settles the executor's own intent if the guest has stopped during a live move, or the host has restarted.
func (k mover) recoverOwn(ctx context.Context, key string, p movePlan) error {
	now, err := k.Guests.Observe()
	if err != nil || p.Owner.UUID == "" || now.Liveness(p.Owner.UUID, p.Owner.Guest) != running.Gone ||
		!p.running() && slices.Contains(k.Engine.Holding(), key) {
		return err
	}
	if intended, err := k.intended(ctx, key, p); !intended {
		return err
	}
	if err = k.Intents().TakeOver(ctx, p.Owner.UUID, key, deps.IntentRecovery(Recover).With(ctx, k.Deps)); record.Locked(err) {
		g, unread := k.Lookup().Identify(ctx, lookup.Query{UUID: p.Owner.UUID})
		tolerate.Log(ctx, "find a guest", unread)
		if g.Running() { // the intent is obsolete
			return nil
		}
	}
	return err
}
