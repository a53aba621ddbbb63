package deps

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Intent is the record.Intent of a command that holds the guest's record.
type Intent struct {
	*record.Intent
	writer *record.Writer
}

// Stored is false for a guest that cannot have a record. Only the executor can then finish the command.
func (i Intent) Stored() bool { return i.writer != nil }

// Save writes the intent, without an LVM command.
func (i Intent) Save(ctx context.Context) error {
	if !i.Stored() {
		return nil
	}
	return record.Intents.Save(ctx, i.writer, i.Intent)
}

// Intents stores the intents of commands in the guests' records, so that any host can finish them.
type Intents struct {
	Records  record.Store
	Local    lookup.Host
	Engine   Engine
	Registry Registry
	VolumeOf func(context.Context, *domain.Domain, domain.Disk) (model.Volume, bool, error)
	Log      *slog.Logger
}

// Intents returns those of this host.
func (d Deps) Intents() Intents {
	return Intents{d.Records(), d.Local(), d.Engine, d.Registry, d.VolumeOf, d.Log}
}

// Intend locks a guest's record and stores the intent of a command in it, or returns the stored one. A missing record is
// created beside one of the given volumes. The command calls EndIntent once the guest can start again.
func (in Intents) Intend(ctx context.Context, w activation.Work, g User, kind string, plan any, volumes []string) (i Intent, err error) {
	i.Intent = &record.Intent{}
	if g.UUID == "" {
		return i, nil
	}
	i.writer, err = in.Records.Await(ctx, w, g.UUID, "", "")
	if errors.Is(err, record.ErrNone) {
		for _, name := range volumes {
			if i.writer, err = in.Records.Await(ctx, w, g.UUID, g.Guest, VGOf(name)); err == nil || Retryable(ctx, err) {
				break
			}
		}
		if err != nil && !Retryable(ctx, err) {
			tolerate.Warn(ctx, "create a record for guest "+g.Guest+", so only this host can finish the command", err)
			return i, nil
		}
	}
	if err == nil {
		i.Intent, err = record.Intents.Read(i.writer.Record)
	}
	switch {
	case err != nil, i.Command == w.Key:
		return i, err
	case i.Command != "" && kind != api.KindBackupRestore && w.Guest == "" && in.blocked(ctx, g): // otherwise that intent is obsolete
		return i, CheckFinished(i.writer.Record)
	}
	// The command's edits of the definition build on this copy. They report a record that cannot take them.
	tolerate.Log(ctx, "update a guest from its record", in.Registry.Refresh(ctx, g.UUID))
	*i.Intent = record.Intent{Version: i.Version, Command: w.Key, Kind: kind, Host: in.Local.Name}
	if i.Plan, err = json.Marshal(plan); err != nil {
		return i, err
	}
	return i, i.Save(ctx)
}

// blocked reports whether the tags of a disk may keep a guest from starting.
func (in Intents) blocked(ctx context.Context, g User) bool {
	dom, _ := in.Local.Definition(g.Guest, g.UUID) //nolint:errcheck // an unreadable definition counts as blocked
	return dom == nil || slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool {
		v, _, err := in.VolumeOf(ctx, dom, disk)
		return err != nil || CheckCurrent(v) != nil
	})
}

// HoldsRecord reports whether a command holds the record of a guest.
func (in Intents) HoldsRecord(w activation.Work, uuid string) bool {
	return slices.ContainsFunc(in.Engine.HoldsBy(w.Owner()), func(h model.Hold) bool {
		return h.Phase == model.PhaseHeld && h.Target().LV == model.RecordLV(uuid)
	})
}

// EndIntent removes the intent of a command, and a record that has existed only for it. If the guest runs elsewhere by
// now, its next start does so.
func (in Intents) EndIntent(ctx context.Context, w activation.Work, uuid string) error {
	if uuid == "" {
		return nil
	}
	if !in.HoldsRecord(w, uuid) {
		rec, failure := in.Records.Read(ctx, uuid, "")
		tolerate.Log(ctx, "read a guest record", failure) // an obsolete intent is harmless
		intent, unread := record.Intents.Read(rec)
		tolerate.Log(ctx, "read the intent of a command", unread)
		if intent.Command != w.Key && (rec.Volume.VG == "" || len(rec.Sections) > 0) {
			return nil
		}
	}
	wr, err := in.Records.Open(ctx, w, uuid, "", "")
	if err == nil {
		err = record.Intents.Update(ctx, wr, func(i *record.Intent) error {
			if i.Command == w.Key {
				i.Command = ""
			}
			return nil
		})
	}
	if record.Locked(err) || errors.Is(err, record.ErrNone) {
		return nil
	}
	return err
}

// CheckFinished refuses a guest whose record names an unfinished command.
func CheckFinished(rec record.Record) error {
	intent, err := rec.Unfinished()
	if intent.Command != "" {
		return InUse("command %s (%s) is running or was interrupted; to complete or undo it, run %s first",
			intent.Command, intent.Kind, api.Advise("virtlvm guest start %s", rec.Name))
	}
	return err
}

// IntentRecovery completes or undoes an interrupted command of a guest that runs nowhere. w holds the guest's record.
type IntentRecovery func(ctx context.Context, d Deps, w activation.Work, intent *record.Intent) error

// With binds a recovery to its dependencies, for TakeOver.
func (r IntentRecovery) With(ctx context.Context, d Deps) func(activation.Work, *record.Intent) error {
	return func(w activation.Work, intent *record.Intent) error { return r(ctx, d, w, intent) }
}

// TakeOver runs the recovery of the command with a key, if that is still unfinished, and releases all its holds. The
// lock of the record proves that its executor has stopped working on it.
func (in Intents) TakeOver(ctx context.Context, uuid, key string, finish func(activation.Work, *record.Intent) error) error {
	err := in.takeOver(ctx, activation.Work{Key: key, Guest: uuid}, finish)
	_, unreleased := ReleaseHolds(context.WithoutCancel(ctx), in.Engine, key)
	return cmp.Or(err, unreleased)
}

func (in Intents) takeOver(ctx context.Context, w activation.Work, finish func(activation.Work, *record.Intent) error) error {
	wr, err := in.Records.Open(ctx, w, w.Guest, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	} else if err != nil {
		return err
	}
	intent, err := wr.Unfinished()
	if err != nil || intent.Command != w.Key {
		return err
	}
	if err := in.Registry.Overrule(ctx, wr.Volume, intent.Host); err != nil {
		return err
	}
	if err := finish(w, intent); err != nil {
		return err
	}
	return in.EndIntent(ctx, w, w.Guest)
}
