// Package enginetest provides fixtures for the unit tests of the engine. test/cluster tests the assembled engine.
package enginetest

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// Host is a scripted host. Tests set its fields; a method that is not implemented here panics.
type Host struct {
	env.LVM
	env.Leases
	Env      *env.Env
	Settings env.Settings
	Clock    time.Time // advances only when the engine waits

	Volumes   []model.Volume
	Modes     map[string]model.LockMode      // local locks by LV; a locked volume is active
	Open      map[string]int                 // by device-mapper UUID
	HoldersOf func(lv string) []model.Holder // nil means unreadable
	Answer    func(host string, out any) error
}

// NewHost returns the host kvm-a with a started VG "vg" that contains the given volumes.
func NewHost(lvs ...string) *Host {
	h := &Host{Clock: time.Unix(3600, 0), Modes: map[string]model.LockMode{}}
	h.Settings.Scope = func(string) bool { return true }
	h.Env = &env.Env{
		Host: "kvm-a", BootID: "boot", Log: slog.New(slog.DiscardHandler),
		Now:    func() time.Time { return h.Clock },
		Uptime: func() time.Duration { return h.Clock.Sub(time.Unix(0, 0)) },
		After: func(d time.Duration) <-chan time.Time {
			h.Clock = h.Clock.Add(d)
			return time.After(0)
		},
		Branch:   func(ctx context.Context, _ string) context.Context { return ctx },
		Settings: func() env.Settings { return h.Settings },
	}
	for _, lv := range lvs {
		h.Volumes = append(h.Volumes, Volume(lv))
	}
	return h
}

// Volume returns a linear volume of "vg" whose UUID equals its name.
func Volume(lv string) model.Volume {
	return model.Volume{ID: model.VolumeID{VG: "vg", LV: lv}, VG: "vg", LV: lv, LockLV: lv, LockType: "sanlock", SegType: "linear", LeaseOffset: 1 << 20}
}

// Hold returns the exclusive hold of a running owner on Volume(lv).
func Hold(owner, lv string, phase model.Phase) model.Hold {
	return model.Hold{
		Owner: owner, Guest: owner, Volume: Volume(lv).ID, LockLV: lv, Name: "vg/" + lv, BootID: "boot",
		Role: model.RoleWritable, Mode: model.ModeEX, Phase: phase, Attempt: model.Attempt{Seen: true, AnsweredMillis: 1},
	}
}

// Journal returns an empty database.
func (h *Host) Journal(t testing.TB) *journal.Store {
	s := journal.New(journal.Options{Path: filepath.Join(t.TempDir(), "journal.db"), Now: h.Env.Now})
	t.Cleanup(func() { _ = s.Close() })
	return s
}

type discard struct{ hold.Journal }

func (discard) ChangeHolds(context.Context, journal.HoldChange) error { return nil }

// Holds returns a table that contains holds and discards its journal writes.
func (h *Host) Holds(holds ...model.Hold) *hold.Table {
	table := hold.NewTable(h.Env, discard{})
	table.Update(func(tx *hold.Tx) {
		for _, held := range holds {
			tx.Apply(hold.Rollback, held)
		}
	})
	return table
}

// Inventory implements env.LVM.
func (h *Host) Inventory(_ context.Context, vgs ...string) (vols []model.Volume, missing []string, unlocked lvm.Unlocked, err error) {
	if vgs[0] != "vg" {
		return nil, vgs, unlocked, nil
	}
	return h.Volumes, nil, unlocked, nil
}

// Devices implements env.LVM.
func (h *Host) Devices() (map[string]lvm.Device, error) {
	all := map[string]lvm.Device{}
	for lv := range h.Modes {
		uuid := Volume(lv).ID.DMUUID()
		all[uuid] = lvm.Device{UUID: uuid, Name: lvm.MapperName("vg", lv)}
	}
	return all, nil
}

// OpenCounts implements env.LVM.
func (h *Host) OpenCounts(context.Context) (map[string]int, error) { return h.Open, nil }

// Users implements env.LVM.
func (h *Host) Users(string) []string { return []string{"dd"} }

// Local implements env.Leases.
func (h *Host) Local(context.Context) (lease.Local, error) {
	return lease.Local{LockdRunning: true, VGs: map[string]lease.LocalVG{"vg": {Name: "vg", Started: true, Locks: maps.Clone(h.Modes)}}}, nil
}

// Holders implements env.Leases.
func (h *Host) Holders(_ context.Context, _ string, _ int64, lv string) ([]model.Holder, error) {
	return h.HoldersOf(lv), nil
}

// HoldersAll implements env.Leases.
func (h *Host) HoldersAll(_ context.Context, _ string, offsets map[string]int64) (map[string][]model.Holder, error) {
	all := map[string][]model.Holder{}
	for lv := range offsets {
		if holders := h.HoldersOf(lv); holders != nil {
			all[lv] = holders
		}
	}
	return all, nil
}

// List implements env.Leases.
func (h *Host) List(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	return h.HoldersAll(ctx, vg, offsets)
}

// Call implements env.Peers.
func (h *Host) Call(_ context.Context, host, _ string, _, out any) error { return h.Answer(host, out) }
