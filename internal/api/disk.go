package api

import "strings"

// The command type that changes the owner of a disk.
const (
	KindVolumeAssign = "volume.assign" // AssignArgs -> AssignResult
)

// DiskIdentity is what a volume shares with its snapshot layers, and with the volumes that replace it in a move or restore.
type DiskIdentity struct {
	ID string `json:"id"`
	// The UUID of the guest with which the disk is deleted, "none" for an independent disk, or "unknown".
	Owner string `json:"owner,omitempty"`
	// The owner is stored. Otherwise the disk belongs to the guest that writes to it, which listings of volumes omit.
	Assigned bool `json:"assigned,omitempty"`
	// What the owner calls the disk. If it is not assigned, the name of its first volume.
	Label string `json:"label,omitempty"`
}

// AssignArgs stores the owner of a disk in all its volumes. One of guest and independent is required.
type AssignArgs struct {
	Volume      string `json:"volume"`                // "vg/lv"
	Guest       string `json:"guest,omitempty"`       // name of the owner
	Independent bool   `json:"independent,omitempty"` // the disk outlives every guest
	Label       string `json:"label,omitempty"`       // by default unchanged, or none for a new owner
	NewID       bool   `json:"new_id,omitempty"`      // make this volume alone a new disk
}

// AssignResult is the result of volume.assign.
type AssignResult struct {
	Volume string       `json:"volume"` // "vg/lv"
	Disk   DiskIdentity `json:"disk"`
}

// CheckDiskLabel refuses a label that an LVM tag cannot store.
func CheckDiskLabel(label string) error {
	const longest, allowed = 255, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.+-/"
	if len(label) > longest || strings.Trim(label, allowed) != "" {
		return Errorf(KindBadRequest, "invalid label %.60q; specify up to %d letters, digits and any of _.+-/", label, longest)
	}
	return nil
}
