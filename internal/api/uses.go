package api

// RedefineRequest asks a host to point its guest definitions at the destination of a completed move.
type RedefineRequest struct {
	From   LentVolume `json:"from"`
	To     string     `json:"to"` // "vg/lv"
	Format string     `json:"format"`
}

// RedefineAnswer lists the guests whose definitions were updated, and a message for each that was not.
type RedefineAnswer struct {
	Updated []string `json:"updated,omitempty"`
	Failed  []string `json:"failed,omitempty"`
	// Doubts describes the disks that were left on a block device which may be the source.
	Doubts []string `json:"doubts,omitempty"`
}

// Part is what a volume is to a guest's device.
type Part string

// Values of VolumeUse.Part.
const (
	PartDisk    Part = "disk"    // the top image of a <disk>
	PartDevice  Part = "device"  // NVRAM, TPM state, the target of a block job, or any other device
	PartBacking Part = "backing" // a backing image
	PartData    Part = "data"    // the external data file of an image
	// The guest may depend on the volume: its definition, or an image header in its chain, cannot be read.
	PartUnreadableDefinition Part = "unreadable_definition"
	PartUnreadableChain      Part = "unreadable_chain"
)

// VolumeUse is one dependency of a guest on a volume.
type VolumeUse struct {
	Volume  string `json:"volume,omitempty"` // "vg/lv"
	Host    string `json:"host"`
	Guest   string `json:"guest"`
	UUID    string `json:"uuid,omitempty"`   // of the guest
	Target  string `json:"target,omitempty"` // "vda", "nvram"
	Part    Part   `json:"part"`
	Role    string `json:"role,omitempty"`
	Running bool   `json:"running,omitempty"` // from the running guest rather than from its definition
	Saved   bool   `json:"saved,omitempty"`   // the guest has a managed-save image
	Image
	// Backing is the chain below the volume as far as the guest's XML declares it; ChainEnd is set if that is all of it.
	Backing  []Image `json:"backing,omitempty"`
	ChainEnd bool    `json:"chain_end,omitempty"`
	// Problem describes what cannot be read or is not recognised.
	Problem string `json:"problem,omitempty"`
}

// Image is a disk image as a guest's XML, or the header of an overlay, describes it.
type Image struct {
	Path       string     `json:"path,omitempty"` // empty for a network image
	Format     string     `json:"format,omitempty"`
	Encryption Encryption `json:"encryption,omitzero"`
	Sliced     bool       `json:"sliced,omitempty"`
	DataFile   string     `json:"data_file,omitempty"`
}

// Encryption identifies the libvirt secret of an encrypted image. It never contains the key.
type Encryption struct {
	Format string `json:"format,omitempty"` // "luks"; empty if the image is not encrypted
	UUID   string `json:"uuid,omitempty"`
	Usage  string `json:"usage,omitempty"`
}
