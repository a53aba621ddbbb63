package api

import "time"

// RouteSnapshots lists the snapshots of a guest, or of all guests.
const RouteSnapshots = "/v1/snapshots" // GET ?guest=NAME -> []GuestSnapshot

// Command types for the snapshots of guests.
const (
	KindSnapshotCreate   = "snapshot.create"   // SnapshotCreateArgs -> GuestSnapshotResult
	KindSnapshotRevert   = "snapshot.revert"   // GuestSnapshotArgs -> GuestSnapshotResult
	KindSnapshotDelete   = "snapshot.delete"   // SnapshotDeleteArgs -> GuestSnapshotResult
	KindSnapshotPrune    = "snapshot.prune"    // SnapshotPruneArgs -> SnapshotPruneResult
	KindSnapshotRepair   = "snapshot.repair"   // SnapshotRepairArgs -> GuestSnapshotResult
	KindSnapshotRollback = "snapshot.rollback" // RollbackArgs -> GuestSnapshotResult
)

// SnapshotCreateArgs captures the disks, definition, NVRAM and TPM state of a guest.
type SnapshotCreateArgs struct {
	Guest       string `json:"guest"`
	Name        string `json:"name,omitempty"` // by default the time in UTC
	Description string `json:"description,omitempty"`
	ExpiresIn   int64  `json:"expires_in,omitempty"` // seconds after which it is deleted; by default it stays
}

// GuestSnapshotArgs selects a snapshot of a guest.
type GuestSnapshotArgs struct {
	Guest string `json:"guest"`
	Name  string `json:"name,omitempty"` // by default the current snapshot
}

// SnapshotDeleteArgs deletes a snapshot of a guest.
type SnapshotDeleteArgs struct {
	Guest string `json:"guest"`
	Name  string `json:"name,omitempty"` // required
	// Created is for a snapshot that was selected by its age. It refuses one from another time, and one that contains a disk which
	// the guest no longer has.
	Created time.Time `json:"created,omitzero"`
	// Expired refuses a snapshot that has not expired, or that contains a disk which the guest no longer has.
	Expired bool `json:"expired,omitempty"`
}

// SnapshotPruneArgs deletes the old snapshots of a guest. One stays, with a warning, if it expires later, or contains a disk which the
// guest no longer has.
type SnapshotPruneArgs struct {
	Guest     string `json:"guest"`
	OlderThan int64  `json:"older_than"` // seconds
}

// SnapshotPruneResult is the result of snapshot.prune.
type SnapshotPruneResult struct {
	Guest   string   `json:"guest"`
	Deleted []string `json:"deleted"` // names, oldest first
}

// RollbackArgs reverts a guest as snapshot.revert does. It can also stop the guest, keep its present state, and start it.
type RollbackArgs struct {
	Guest   string `json:"guest"`
	Name    string `json:"name,omitempty"`    // by default the current snapshot
	KeepAs  string `json:"keep_as,omitempty"` // first take a snapshot with this name
	Start   bool   `json:"start,omitempty"`   // shut down a running guest first, and start the guest afterwards
	Force   bool   `json:"force,omitempty"`   // power off a running guest first
	Timeout int64  `json:"timeout,omitempty"` // seconds to wait for the shutdown; 300 by default
}

// SnapshotRepairArgs settles an interrupted snapshot command, and points a guest's definitions at its current layers.
type SnapshotRepairArgs struct {
	Guest string `json:"guest"`
}

// GuestSnapshotResult is the result of the snapshot commands.
type GuestSnapshotResult struct {
	Guest string `json:"guest"`
	Name  string `json:"name,omitempty"`
}

// GuestSnapshot describes a snapshot of a guest.
type GuestSnapshot struct {
	Guest       string         `json:"guest,omitempty"` // absent before 0.5.0
	Name        string         `json:"name"`
	Description string         `json:"description,omitempty"`
	Parent      string         `json:"parent,omitempty"`
	Created     time.Time      `json:"created"`
	Current     bool           `json:"current"`  // the guest's disks descend directly from it
	Running     bool           `json:"running"`  // the guest was running
	Quiesced    bool           `json:"quiesced"` // the guest agent had frozen the file systems
	Disks       []SnapshotDisk `json:"disks"`
	Problem     string         `json:"problem,omitempty"` // damage, or an unfinished command
	// A delegate has created it, so operators may delete it as long as the guest has all its disks.
	Delegated bool `json:"delegated,omitempty"`
	// Expires is when it is deleted. It is absent if the snapshot stays.
	Expires time.Time `json:"expires,omitzero"`
	UUID    string    `json:"uuid,omitempty"` // of the guest
}

// SnapshotDisk is the frozen layer of one disk.
type SnapshotDisk struct {
	Target string `json:"target"` // "vda"
	Volume string `json:"volume"` // "vg/lv"
}
