package api

// RouteVolumeGroups lists the managed VGs, their LUNs, and the devices on each host.
const RouteVolumeGroups = "/v1/vgs" // GET -> []VolumeGroup

// Command types for volume groups.
const (
	KindVGCreate   = "vg.create"   // VGDeviceArgs -> VGResult
	KindVGExtend   = "vg.extend"   // VGDeviceArgs -> VGResult
	KindVGGrow     = "vg.grow"     // VGArgs -> VGResult
	KindVGReduce   = "vg.reduce"   // VGDeviceArgs -> VGResult
	KindVGEvacuate = "vg.evacuate" // VGEvacuateArgs -> VGResult
	KindVGRemove   = "vg.remove"   // VGArgs -> VGResult

	KindVolumeRelocate = "volume.relocate" // RelocateArgs -> MoveResult
	KindVolumePVMove   = "volume.pvmove"   // PVMoveArgs -> VGResult
)

// VolumeGroup is a managed VG.
type VolumeGroup struct {
	Name       string `json:"name"`
	UUID       string `json:"uuid"`
	LockType   string `json:"lock_type"`
	Size       int64  `json:"size"`                  // bytes
	Free       int64  `json:"free"`                  // bytes
	Volumes    int    `json:"volumes"`               // number of volumes
	GlobalLock bool   `json:"global_lock,omitempty"` // it contains LVM's global lock
	Evacuating bool   `json:"evacuating,omitempty"`  // it takes no new volumes
	LUNs       []LUN  `json:"luns"`
}

// LUN is a physical volume of a VG.
type LUN struct {
	WWID   string    `json:"wwid,omitempty"`   // absent if the device has none
	UUID   string    `json:"uuid"`             // of the physical volume
	Size   int64     `json:"size"`             // bytes that the VG uses of it
	Used   int64     `json:"used"`             // bytes in volumes
	Leases bool      `json:"leases,omitempty"` // it holds the VG's leases
	Closed bool      `json:"closed,omitempty"` // no space is allocated on it
	Hosts  []HostLUN `json:"hosts"`
}

// HostLUN is a LUN as one host sees it.
type HostLUN struct {
	Host    string    `json:"host"`
	Device  string    `json:"device,omitempty"`
	Size    int64     `json:"size,omitempty"` // bytes
	Paths   []LUNPath `json:"paths,omitempty"`
	Problem string    `json:"problem,omitempty"`
}

// LUNPath is a path from a host to a LUN.
type LUNPath struct {
	Device string `json:"device"`
	State  string `json:"state,omitempty"` // the kernel's, such as "running"
	Size   int64  `json:"size"`            // bytes
}

// VGArgs names a volume group. The commands that take it require root.
type VGArgs struct {
	VG string `json:"vg"`
}

// VGDeviceArgs names a volume group and a LUN. The commands that take it require root.
type VGDeviceArgs struct {
	VG     string `json:"vg"`
	Device string `json:"device"` // a path on the executor, or a WWID
}

// VGEvacuateArgs moves all volumes of a VG to another one, and deletes the originals.
type VGEvacuateArgs struct {
	VG        string `json:"vg"`
	ToVG      string `json:"to_vg,omitempty"`
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s per volume; unlimited by default
	Reopen    bool   `json:"reopen,omitempty"`    // move nothing, and let the VG take new volumes again
}

// VGResult is the result of the commands for volume groups.
type VGResult struct {
	VG   string `json:"vg"`
	Size int64  `json:"size"` // bytes; 0 if the VG no longer exists
	Free int64  `json:"free"` // bytes
}

// RelocateArgs is a step of vg.evacuate, vg.reduce and volume.compact. It copies the selected images of a guest or a
// volume, and all images above them, and switches to the copies.
type RelocateArgs struct {
	Guest     string   `json:"guest,omitempty"`
	Volume    string   `json:"volume,omitempty"`    // "vg/lv", instead of a guest
	FromVG    string   `json:"from_vg,omitempty"`   // selects the images in this VG
	Volumes   []string `json:"volumes,omitempty"`   // selects these images
	ToVG      string   `json:"to_vg,omitempty"`     // by default, a copy is in the VG of its original
	Compact   bool     `json:"compact,omitempty"`   // make the copies of disks thin, and as small as possible
	Bandwidth int64    `json:"bandwidth,omitempty"` // MiB/s per volume; unlimited by default
}

// PVMoveArgs is a step of vg.reduce. It moves the extents of a volume off a LUN.
type PVMoveArgs struct {
	Volume string `json:"volume"` // "vg/lv"
	PV     string `json:"pv"`     // UUID of the physical volume
}
