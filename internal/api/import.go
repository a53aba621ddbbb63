package api

// Command types that copy between files and volumes.
const (
	KindVolumeImport = "volume.import" // ImportArgs -> VolumeResult
	KindVolumeExport = "volume.export" // ExportArgs -> SnapshotResult
)

// ImportArgs copies a disk image to a new volume and verifies the copy.
type ImportArgs struct {
	Source   string `json:"source"`              // absolute path of a file or block device on the executor
	Volume   string `json:"volume"`              // "vg/lv"
	Format   string `json:"format,omitempty"`    // source format, one of "raw", "qcow2", "vmdk", "vhdx"; detected by default
	ToFormat string `json:"to_format,omitempty"` // volume format, one of "raw", "qcow2"; by default raw unless the source is qcow2
	// Read the backing files, data files and extents that the image names. Only root may set it.
	AllowExternal bool  `json:"allow_external,omitempty"`
	Bandwidth     int64 `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
	Thin          bool  `json:"thin,omitempty"`      // create a qcow2 volume that grows on demand
	// The UUID of a guest for which the volume is a CD medium, and with which it is deleted.
	MediumOf string `json:"medium_of,omitempty"`
	Template bool   `json:"template,omitempty"` // make the volume a template
	// With template: if Volume names a template, create a volume with another name, which new guests then get under that one.
	Replace bool `json:"replace,omitempty"`
}

// ExportArgs copies a volume, which a running guest may be using, to a new file.
type ExportArgs struct {
	Volume    string `json:"volume"`              // "vg/lv"
	File      string `json:"file"`                // absolute path on the executor
	Format    string `json:"format,omitempty"`    // volume format, one of "raw", "qcow2"; by default the recorded format
	ToFormat  string `json:"to_format,omitempty"` // file format, one of "raw", "qcow2"; by default that of the extension, or else of the volume
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s, if no guest is using the volume; unlimited by default
}
