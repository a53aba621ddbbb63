package api

// KindVolumeSnapshot is the command type for point-in-time copies.
const KindVolumeSnapshot = "volume.snapshot" // SnapshotArgs -> SnapshotResult

// SnapshotArgs creates a full point-in-time copy of a volume, which a running guest may be using.
type SnapshotArgs struct {
	Volume    string `json:"volume"`              // "vg/lv"
	To        string `json:"to"`                  // a new volume ("vg/lv"), or the absolute path of a new file on the executor
	Format    string `json:"format,omitempty"`    // source format, one of "raw", "qcow2"; by default the recorded format
	ToFormat  string `json:"to_format,omitempty"` // destination format, one of "raw", "qcow2"; by default that of the source
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s, if no guest is using the volume; unlimited by default
}
