package model

// Properties are the LVM settings of a volume that an administrator may have changed. The zero value is that of a new
// volume.
type Properties struct {
	ReadOnly       bool  `json:"read_only,omitempty"`
	ActivationSkip bool  `json:"activation_skip,omitempty"`
	NoReadAhead    bool  `json:"no_read_ahead,omitempty"`
	ReadAhead      int64 `json:"read_ahead,omitempty"` // bytes; 0 for automatic
}
