package api

// A completed command has its result in Command.Answer. The result is absent if an operator resolved the command, if
// its executor runs a release without results, or if the executor never acknowledged it.

// VolumeResult is the result of volume.create, volume.resize and volume.copy.
type VolumeResult struct {
	Volume string `json:"volume"` // "vg/lv"
	Path   string `json:"path"`
	Format string `json:"format"` // "raw", "qcow2"
	// UUID and Size (bytes of the logical volume) are absent if LVM could not be queried.
	UUID string `json:"uuid,omitempty"`
	Size int64  `json:"size,omitempty"`
	// VirtualSize is what a guest sees, in bytes. It is absent if the command did not specify a size.
	VirtualSize int64 `json:"virtual_size,omitempty"`
}

// EraseResult is the result of volume.erase and volume.delete.
type EraseResult struct {
	Volume  string `json:"volume"`
	Size    int64  `json:"size"` // bytes
	Zeroed  bool   `json:"zeroed"`
	Deleted bool   `json:"deleted"`
}

// SnapshotResult is the result of volume.snapshot.
type SnapshotResult struct {
	Volume string `json:"volume"`
	To     string `json:"to"`              // "vg/lv" or a file
	Host   string `json:"host,omitempty"`  // has the file, if that is not the host that was asked
	Guest  string `json:"guest,omitempty"` // the guest that was running with the volume
	// Frozen is set if the guest agent is known to have frozen the file systems.
	Frozen bool `json:"frozen"`
}

// DiskResult is the result of guest.attach and guest.detach.
type DiskResult struct {
	Guest  string `json:"guest"`
	Volume string `json:"volume,omitempty"` // absent for an ejected medium that is not a managed volume
	Target string `json:"target"`           // "vda"
	Live   bool   `json:"live"`             // the running guest was changed
	Config bool   `json:"config"`           // the definition was changed
}

// MoveResult is the result of guest.migrate, guest.move and volume.move.
type MoveResult struct {
	Guest string `json:"guest,omitempty"`
	// Host is the new host of the guest or lock. It is absent if only data has moved.
	Host  string      `json:"host,omitempty"`
	Disks []MovedDisk `json:"disks,omitempty"`
	// Duration and Downtime describe a live migration, in milliseconds. They are absent if libvirt has not reported them.
	Duration int64 `json:"duration_ms,omitempty"`
	Downtime int64 `json:"downtime_ms,omitempty"` // milliseconds
}

// MovedDisk is a disk whose data was copied.
type MovedDisk struct {
	From   string `json:"from"` // "vg/lv", or the path of a file
	To     string `json:"to"`
	Target string `json:"target,omitempty"` // "vda"
	Format string `json:"format"`
}
