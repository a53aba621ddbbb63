package restore

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/gueststate"
)

// history is the section of a guest's record from which any host can undo its last restore.
type history struct {
	Version int       `json:"version"`
	Last    *previous `json:"last,omitempty"`
	// Pending belongs to a restore that may not have passed its commit point.
	Pending *previous `json:"pending,omitempty"`
}

var histories = record.Section[history]{
	Document: model.SectionPrevious, What: "state from before the last restore",
	New:   func(record.Record) *history { return &history{Version: 1} },
	Empty: func(h *history) bool { return h.Last == nil && h.Pending == nil },
}

// previous is what one restore has replaced.
type previous struct {
	Command string    `json:"command"`
	Backup  string    `json:"backup"`
	Time    time.Time `json:"time"`
	hostCopy
	// Superseded has the volumes that the restore has tagged, by name.
	Superseded map[string]model.VolumeID `json:"superseded,omitempty"`
	// Disks has the ID of each restored disk, by target. It recognizes a lost volume that has returned.
	Disks map[string]string `json:"disks"`
	// Excluded lists the targets that the restore has left alone.
	Excluded []string `json:"excluded,omitempty"`
	// Snapshots is the section that the restore has removed, because layers were lost.
	Snapshots json.RawMessage `json:"snapshots,omitempty"`
}

// hostCopy is the definition and state of a guest on one host. It is secret.
type hostCopy struct {
	Definition string            `json:"definition"`
	State      gueststate.Bundle `json:"state,omitempty"`
}

// String keeps the content out of the journal, which records the answers of other hosts.
func (hostCopy) String() string { return "definition and state" }

var callCopy = api.PeerCall[api.GuestQuery, hostCopy]{Path: "/v1/peer/restore/previous"}

// CopyRoute gives a host that restores a guest the definition and state that it is about to replace here.
func CopyRoute(d deps.Deps) api.PeerRoute {
	return callCopy.Handle(func(ctx context.Context, _ string, q api.GuestQuery) (hostCopy, error) {
		return localCopy(ctx, d, q.UUID)
	})
}

func localCopy(ctx context.Context, d deps.Deps, uuid string) (hostCopy, error) {
	dom, err := d.Local().Definition("", uuid)
	if err != nil {
		return hostCopy{}, err
	}
	if dom == nil {
		return hostCopy{}, api.Errorf(api.KindNotFound, "guest %s is not defined on %s", uuid, d.Host)
	}
	doc, err := d.Local().Document(dom.Name)
	if err != nil {
		return hostCopy{}, err
	}
	// The host that has the newest state may be the reason for the restore.
	tolerate.Warn(ctx, "keep the newest NVRAM and TPM state for --undo", d.Registry.States().Fetch(ctx, dom.Name))
	state, err := d.Local().State(dom)
	return hostCopy{Definition: string(doc), State: state}, err
}

// currentCopy reads the guest as it is before the restore.
func (k restorer) currentCopy(ctx context.Context, p plan) (hostCopy, error) {
	if p.Current == "" {
		return k.survivingCopy(ctx, p)
	}
	if p.Current != k.Host {
		return callCopy.Do(ctx, k.Peers, p.Current, api.GuestQuery{UUID: p.UUID})
	}
	return localCopy(ctx, k.Deps, p.UUID)
}

// changeHistory updates the history of a guest, if it has a record.
func changeHistory(ctx context.Context, d deps.Deps, w activation.Owner, uuid string, change func(*record.Writer, *history) error) error {
	writer, err := d.Records().Open(ctx, w, uuid, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	return histories.Update(ctx, writer, func(h *history) error { return change(writer, h) })
}

// savePrevious stores what the restore is about to replace. An unreadable state must not prevent the restore that repairs it.
func (k restorer) savePrevious(ctx context.Context, w activation.Owner, p plan) error {
	if !p.isUndoable() {
		return nil
	}
	current, err := k.currentCopy(ctx, p)
	if err != nil {
		api.Warn(ctx, api.WarnProtection, "", "--undo cannot reverse this restore: %v", err)
		return ctx.Err()
	}
	saved := &previous{
		Command: w.Key, Backup: p.Backup, Time: k.Now().UTC(), hostCopy: current, Excluded: p.Excluded,
		Superseded: map[string]model.VolumeID{}, Disks: map[string]string{},
	}
	for _, t := range p.Old {
		saved.Superseded[t.Name] = t.Volume
	}
	for _, d := range p.Disks {
		if p.Current == "" && !p.supersedesSurvivor(d.Target) { // the undo has no volume to release for it
			continue
		}
		var identity model.Disk
		if i := slices.IndexFunc(d.Tags, model.IsDiskTag); i >= 0 {
			identity, _ = model.ParseDisk(d.Tags[i])
		}
		saved.Disks[d.Target] = identity.ID
	}
	return changeHistory(ctx, k.Deps, w, p.UUID, func(_ *record.Writer, h *history) error {
		if h.Pending == nil || h.Pending.Command != w.Key {
			h.Pending = saved
		}
		return nil
	})
}

// dropPrevious removes what savePrevious has stored for a restore that has failed.
func (k restorer) dropPrevious(ctx context.Context, w activation.Owner, p plan) error {
	if !k.Intents().HoldsRecord(w, p.UUID) { // the next restore replaces it
		return nil
	}
	err := changeHistory(ctx, k.Deps, w, p.UUID, func(_ *record.Writer, h *history) error {
		h.Pending = nil
		return nil
	})
	if kind.IsTransient(ctx, err) { // a clean-up is repeated also in a cancelled command
		return err
	}
	return nil // nothing reads it
}

// commitPrevious makes this restore the one to undo, and sets aside the snapshots if they have lost layers.
func (k restorer) commitPrevious(ctx context.Context, w activation.Owner, p plan) (canUndo bool, err error) {
	if p.Current == "" && len(p.Old) == 0 {
		return false, nil
	}
	err = changeHistory(ctx, k.Deps, w, p.UUID, func(writer *record.Writer, h *history) error {
		if h.Last == nil || h.Last.Command != w.Key {
			h.Last = h.Pending
		}
		h.Pending = nil
		if h.Last == nil || h.Last.Command != w.Key {
			h.Last = nil
			return nil
		}
		canUndo = len(p.Lost.Volumes) == 0 && len(p.Lost.VGs) == 0

		tree, err := record.Snapshots.Read(writer.Record)
		if p.losesSnapshots(tree) {
			api.Warn(ctx, api.WarnOther, "", "the snapshots of guest %s are lost with their layers", p.Name)
			h.Last.Snapshots = writer.Sections[record.Snapshots.Name]
			delete(writer.Sections, record.Snapshots.Name)
		}
		return err
	})
	return canUndo, err
}

// UndoNeeds reports whether a volume is one to which 'backup restore --undo' would return its guest.
func UndoNeeds(ctx context.Context, d deps.Deps, v model.Volume) (bool, error) {
	uuid, isReplaced := v.HasTagOf(model.TagReplaced)
	if !isReplaced {
		return false, nil
	}
	rec, err := d.Records().Read(ctx, uuid, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return false, err
	}
	h, err := histories.Read(rec)
	if err != nil || h.Last == nil {
		return false, err
	}
	return slices.Contains(slices.Collect(maps.Values(h.Last.Superseded)), v.ID), nil
}
