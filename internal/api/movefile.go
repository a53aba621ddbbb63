package api

// FileIdentity identifies a file across hosts, which may mount it in different directories.
type FileIdentity struct {
	Path     string `json:"path"` // on the asking host, without symbolic links
	Inode    uint64 `json:"inode"`
	Modified int64  `json:"modified,omitempty"` // Unix time in nanoseconds; 0 while a guest writes to the file
}

// RedefineFileRequest is a RedefineRequest in which From.Name, To or both are the paths of files.
type RedefineFileRequest struct {
	RedefineRequest
	Guest   string `json:"guest"`              // UUID
	Key     string `json:"key"`                // of the command
	Inode   uint64 `json:"inode,omitempty"`    // of a source file
	ToInode uint64 `json:"to_inode,omitempty"` // of a destination file
	// Device is set if the source is a block device, and Target is then the disk's target in the guest.
	Device *DeviceIdentity `json:"device,omitempty"`
	Target string          `json:"target,omitempty"`
}
