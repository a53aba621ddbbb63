package api

// RouteVolume is GET ?volume=VG/LV -> Volume, with its children in all volume groups.
const RouteVolume = "/v1/volumes/show"

// Command types that provision volumes.
const (
	KindVolumeCreate  = "volume.create"  // CreateArgs -> VolumeResult
	KindVolumeResize  = "volume.resize"  // ResizeArgs -> VolumeResult
	KindVolumeCompact = "volume.compact" // CompactArgs -> VolumeResult
	KindVolumeFlatten = "volume.flatten" // FlattenArgs -> FlattenResult
	KindGuestAttach   = "guest.attach"   // AttachArgs -> DiskResult
	KindGuestDetach   = "guest.detach"   // DetachArgs -> DiskResult
	KindGuestAddDisk  = "guest.add-disk" // AddDiskArgs -> DiskResult
)

// CreateArgs creates a volume.
type CreateArgs struct {
	Volume string `json:"volume"` // "vg/lv"
	// Virtual size in bytes, rounded up to whole extents for a raw volume. Required unless there is a backing image.
	Size          int64  `json:"size,omitempty"`
	Format        string `json:"format,omitempty"`         // one of "raw", "qcow2"; by default raw, or qcow2 with a backing image
	Backing       string `json:"backing,omitempty"`        // backing image, "vg/lv"
	BackingFormat string `json:"backing_format,omitempty"` // one of "raw", "qcow2"; by default the recorded format
	Thin          bool   `json:"thin,omitempty"`           // create a qcow2 volume that grows on demand
	Owner         string `json:"owner,omitempty"`          // the UUID of a guest, or "none"; see DiskIdentity
	Label         string `json:"label,omitempty"`          // what the owner calls the disk
	Zeroing
	Encrypting
}

// Encrypting controls whether a new disk is encrypted. By default it is if its guest has an encrypted disk, with the same secret.
type Encrypting struct {
	Secret      string `json:"secret,omitempty"`      // encrypt the new qcow2 image with the libvirt secret that has this UUID
	Unencrypted bool   `json:"unencrypted,omitempty"` // do not encrypt it, although its guest has an encrypted disk
}

// Zeroing controls whether new space of a raw volume is zeroed. By default it is.
type Zeroing struct {
	Zero   bool `json:"zero,omitempty"`    // zero the new space of a raw volume, which is the default
	NoZero bool `json:"no_zero,omitempty"` // do not zero the new space; a guest can then read data of deleted volumes
}

// ResizeArgs resizes a volume, which a running guest may be using.
type ResizeArgs struct {
	Volume string `json:"volume"`           // "vg/lv"
	Size   int64  `json:"size"`             // new virtual size in bytes
	Add    bool   `json:"add,omitempty"`    // add `size` to the current size
	Shrink bool   `json:"shrink,omitempty"` // allow a smaller size; data beyond it is lost
	Format string `json:"format,omitempty"` // current format, one of "raw", "qcow2"; by default the recorded format
	// Subtract `size` from the current size; requires `shrink`.
	Subtract bool `json:"subtract,omitempty"`
	Zeroing
}

// CompactArgs returns the unused space of a qcow2 volume to its volume group.
type CompactArgs struct {
	Volume    string `json:"volume"`              // "vg/lv"
	Format    string `json:"format,omitempty"`    // current format, one of "raw", "qcow2"; by default the recorded format
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
}

// FlattenArgs copies the backing chain of an overlay into it. A running guest may be using the volume.
type FlattenArgs struct {
	Volume    string `json:"volume"`              // "vg/lv"
	Format    string `json:"format,omitempty"`    // current format, one of "raw", "qcow2"; by default the recorded format
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
}

// FlattenResult is the result of volume.flatten.
type FlattenResult struct {
	Volume string `json:"volume"`         // "vg/lv"
	Size   int64  `json:"size,omitempty"` // bytes of the logical volume; absent if LVM could not be queried
	// FormerBacking lists the images on which the volume depended, nearest first, as "vg/lv" or paths. They are kept.
	FormerBacking []string `json:"former_backing,omitempty"`
}

// AttachArgs attaches a volume to a guest.
type AttachArgs struct {
	Guest    string `json:"guest"`            // name
	Volume   string `json:"volume"`           // "vg/lv"
	Target   string `json:"target,omitempty"` // target device, such as "vdb"; by default the first free one
	Live     bool   `json:"live,omitempty"`   // change the running guest; alone, only until it stops
	Config   bool   `json:"config,omitempty"` // change the definition; alone, not the running guest
	Format   string `json:"format,omitempty"` // one of "raw", "qcow2"; by default the recorded format
	ReadOnly bool   `json:"read_only,omitempty"`
	Secret   string `json:"secret,omitempty"` // UUID of the libvirt secret of a LUKS volume; by default the recorded one
	// One of "virtio", "scsi", "sata", "ide", "usb"; by default the one that suits the target and the guest's other disks.
	Bus string `json:"bus,omitempty"`
	// CDROM inserts the volume into a CD drive: Target, or the first empty one. A Target that is a CD drive implies it.
	CDROM bool `json:"cdrom,omitempty"`
	// Persistent changes the definition, and also the guest if it is running. It is the default, unless the guest is transient.
	Persistent bool `json:"persistent,omitempty"`
	// AllowInUse attaches a volume although another guest has it as a disk. Only one of the two can then run at a time.
	AllowInUse bool `json:"allow_in_use,omitempty"`
}

// AddDiskArgs creates a thin volume, and adds it to the definition of a guest and to the running guest.
type AddDiskArgs struct {
	Guest  string `json:"guest"`            // name
	Size   int64  `json:"size"`             // virtual size in bytes
	VG     string `json:"vg,omitempty"`     // by default that of the guest's first disk
	Target string `json:"target,omitempty"` // as in AttachArgs
	Bus    string `json:"bus,omitempty"`    // as in AttachArgs
	Config bool   `json:"config,omitempty"` // change only the definition
	Encrypting
}

// DetachArgs detaches a disk from a guest.
type DetachArgs struct {
	Guest  string `json:"guest"`            // name
	Disk   string `json:"disk"`             // "vg/lv", or the disk's target
	Live   bool   `json:"live,omitempty"`   // change the running guest; alone, only until it stops
	Config bool   `json:"config,omitempty"` // change the definition; alone, not the running guest
	// Persistent changes the definition, and also the guest if it is running. It is the default, unless the guest is transient.
	Persistent bool `json:"persistent,omitempty"`
}
