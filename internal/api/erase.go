package api

// Command types that destroy data.
const (
	KindVolumeErase  = "volume.erase"  // EraseArgs -> EraseResult
	KindVolumeDelete = "volume.delete" // DeleteArgs -> EraseResult
)

// EraseArgs overwrites an unused volume with zeros.
type EraseArgs struct {
	Volume   string `json:"volume"`             // "vg/lv"
	Throttle int64  `json:"throttle,omitempty"` // MiB/s; unlimited by default
	Discard  bool   `json:"discard,omitempty"`  // discard the blocks afterwards
}

// DeleteArgs removes an unused volume.
type DeleteArgs struct {
	Volume   string `json:"volume"`             // "vg/lv"
	Zero     bool   `json:"zero,omitempty"`     // erase the volume first; implied by the setting zero-on-delete
	Throttle int64  `json:"throttle,omitempty"` // erase rate in MiB/s; unlimited by default
	Discard  bool   `json:"discard,omitempty"`  // discard the blocks after erasing
	// An LV UUID. The command is refused unless the volume has it, and is a leftover.
	Leftover string `json:"leftover,omitempty"`
}
