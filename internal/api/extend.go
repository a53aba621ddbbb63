package api

// ExtendRequest names a volume of an incoming guest, or a copy that a command has created for one.
type ExtendRequest struct {
	UUID    string `json:"uuid,omitempty"` // of the guest
	VGUUID  string `json:"vg_uuid,omitempty"`
	LVUUID  string `json:"lv_uuid,omitempty"`
	Command string `json:"command,omitempty"` // key of the command, instead of the UUIDs
	Volume  string `json:"volume"`            // "vg/lv"
	Size    int64  `json:"size"`              // wanted size in bytes
}

// ExtendAnswer answers ExtendRequest.
type ExtendAnswer struct {
	Size   int64 `json:"size,omitempty"`   // of the device in bytes; less than requested if the VG is nearly full
	Unused bool  `json:"unused,omitempty"` // the guest uses a copy of the volume there
}
