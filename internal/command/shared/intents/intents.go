// Package intents stores what a command is about to do in the record of its guest, so that any host can finish it.
package intents

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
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

// Store keeps the intents of the commands on this host.
type Store struct {
	Records record.Store
	Local   lookup.Host
	Engine  interface {
		HoldsBy(owner string) []model.Hold
		ReleaseHolds(ctx context.Context, key string) error
	}
	Registry interface {
		Refresh(ctx context.Context, guest string) error
		Overrule(ctx context.Context, record model.Volume, host string) error
	}
	VolumeOf func(context.Context, *domain.Domain, domain.Disk) (model.Volume, bool, error)
}

// Intend locks a guest's record and stores the intent of a command in it, or returns the stored one. A missing record is
// created beside one of the given volumes. The command calls EndIntent once the guest can start again.
func (in Store) Intend(
	ctx context.Context, w activation.Owner, g guestdisk.User, typeName string, plan any, volumes []string,
) (Intent, error) {
	i := Intent{Intent: &record.Intent{}}
	if g.UUID == "" {
		return i, nil
	}
	var err error
	i.writer, err = in.Records.Await(ctx, w, g.UUID, "", "")
	if errors.Is(err, record.ErrNone) {
		i.writer, err = in.createRecord(ctx, w, g, volumes)
		if err != nil && !kind.IsTransient(ctx, err) {
			tolerate.Warn(ctx, "create a record for guest "+g.Guest+", so only this host can finish the command", err)
			return i, nil
		}
	}
	if err != nil {
		return i, err
	}

	i.Intent, err = record.Intents.Read(i.writer.Record)
	if err != nil || i.Command == w.Key {
		return i, err
	}
	mustRespectOther := i.Command != "" && typeName != api.KindBackupRestore && w.Guest == ""
	if mustRespectOther && in.blocked(ctx, g) { // otherwise that intent is obsolete
		return i, CheckFinished(i.writer.Record)
	}

	// The command's edits of the definition build on this copy. They report a record that cannot take them.
	tolerate.Log(ctx, "update a guest from its record", in.Registry.Refresh(ctx, g.UUID))
	*i.Intent = record.Intent{Version: i.Version, Command: w.Key, Kind: typeName, Host: in.Local.Name}
	i.Plan, err = json.Marshal(plan)
	if err != nil {
		return i, err
	}
	return i, i.Save(ctx)
}

// createRecord tries the VG of each volume in turn.
func (in Store) createRecord(ctx context.Context, w activation.Owner, g guestdisk.User, volumes []string) (*record.Writer, error) {
	var writer *record.Writer
	err := error(record.ErrNone)
	for _, name := range volumes {
		writer, err = in.Records.Await(ctx, w, g.UUID, g.Guest, managedlv.VGOf(name))
		if err == nil || kind.IsTransient(ctx, err) {
			break
		}
	}
	return writer, err
}

// blocked reports whether the tags of a disk may keep a guest from starting.
func (in Store) blocked(ctx context.Context, g guestdisk.User) bool {
	dom, _ := in.Local.Definition(g.Guest, g.UUID) //nolint:errcheck // an unreadable definition counts as blocked
	return dom == nil || slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool {
		v, _, err := in.VolumeOf(ctx, dom, disk)
		return err != nil || managedlv.CheckCurrent(v) != nil
	})
}

// HoldsRecord reports whether a command holds the record of a guest.
func (in Store) HoldsRecord(w activation.Owner, uuid string) bool {
	return slices.ContainsFunc(in.Engine.HoldsBy(w.ID()), func(h model.Hold) bool {
		return h.Phase == model.PhaseHeld && h.Target().LV == model.RecordLV(uuid)
	})
}

// EndIntent removes the intent of a command, and a record that has existed only for it. If the guest runs elsewhere by
// now, its next start does so.
func (in Store) EndIntent(ctx context.Context, w activation.Owner, uuid string) error {
	if uuid == "" {
		return nil
	}
	if !in.HoldsRecord(w, uuid) && !in.hasRemains(ctx, w.Key, uuid) {
		return nil
	}
	err := in.clear(ctx, w, uuid)
	if record.Locked(err) || errors.Is(err, record.ErrNone) {
		return nil
	}
	return err
}

// hasRemains reports, without a lock, whether the record of a guest has the intent of a command or is empty.
func (in Store) hasRemains(ctx context.Context, key, uuid string) bool {
	rec, err := in.Records.Read(ctx, uuid, "")
	tolerate.Log(ctx, "read a guest record", err) // an obsolete intent is harmless
	intent, err := record.Intents.Read(rec)
	tolerate.Log(ctx, "read the intent of a command", err)
	isEmpty := rec.Volume.VG != "" && len(rec.Sections) == 0
	return intent.Command == key || isEmpty
}

func (in Store) clear(ctx context.Context, w activation.Owner, uuid string) error {
	writer, err := in.Records.Open(ctx, w, uuid, "", "")
	if err != nil {
		return err
	}
	return record.Intents.Update(ctx, writer, func(i *record.Intent) error {
		if i.Command == w.Key {
			i.Command = ""
		}
		return nil
	})
}

// CheckFinished refuses a guest whose record names an unfinished command.
func CheckFinished(rec record.Record) error {
	intent, err := rec.Unfinished()
	if intent.Command != "" {
		return refuse.InUse("command %s (%s) is running or was interrupted; to complete or undo it, run %s first",
			intent.Command, intent.Kind, api.Advise("virtlvm guest start %s", rec.Name))
	}
	return err
}

// TakeOver runs the recovery of the command with a key, if that is still unfinished, and releases all its holds. The
// lock of the record proves that its executor has stopped working on it.
func (in Store) TakeOver(ctx context.Context, uuid, key string, finish func(activation.Owner, *record.Intent) error) error {
	err := in.takeOver(ctx, activation.Owner{Key: key, Guest: uuid}, finish)
	unreleased := in.Engine.ReleaseHolds(context.WithoutCancel(ctx), key)
	if api.KindOf(unreleased) == api.KindInUse { // the engine deactivates an open volume later
		return err
	}
	return cmp.Or(err, unreleased)
}

func (in Store) takeOver(ctx context.Context, w activation.Owner, finish func(activation.Owner, *record.Intent) error) error {
	wr, err := in.Records.Open(ctx, w, w.Guest, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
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

// PlanOf returns the plan that a command has stored in its intent.
func PlanOf[P any](owner activation.Owner, intent *record.Intent) (P, error) {
	var plan P
	err := kind.DecodePlan(command.Command{Key: owner.Key, Plan: intent.Plan}, &plan)
	return plan, err
}
