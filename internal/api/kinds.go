package api

// Command types that copy or move data and guests.
const (
	KindGuestMigrate = "guest.migrate" // MigrateArgs -> MoveResult
	KindVolumeCopy   = "volume.copy"   // CopyArgs -> VolumeResult
	KindVolumeMove   = "volume.move"   // MoveArgs -> MoveResult
	KindGuestMove    = "guest.move"    // GuestMoveArgs -> MoveResult
)

// MigrationOptions are the limits of a live migration.
type MigrationOptions struct {
	// Throttle a busy guest at once, instead of raising the downtime first.
	AutoConverge bool `json:"auto_converge,omitempty"`
	// Longest pause of a busy guest, in milliseconds; migration.max_downtime by default.
	MaxDowntime int64 `json:"max_downtime_ms,omitempty"`
	// MiB/s for each migration and each disk; unlimited by default.
	Bandwidth int64 `json:"bandwidth,omitempty"`
}

// MigrateArgs migrates a guest from the executor to another host.
type MigrateArgs struct {
	Guest          string `json:"guest"`                     // name
	To             string `json:"to,omitempty"`              // destination host; by default the most suitable one
	URI            string `json:"uri,omitempty"`             // libvirt URI of the destination; qemu+ssh://HOST/system by default
	Persistent     bool   `json:"persistent,omitempty"`      // define the guest on the destination
	UndefineSource bool   `json:"undefine_source,omitempty"` // undefine the guest on the source
	Offline        bool   `json:"offline,omitempty"`         // migrate the definition of a guest that is shut off
	// Members of its keep-together group that the caller migrates too. The migration is refused if it leaves the others.
	With []string `json:"with,omitempty"`
	MigrationOptions
}

// CopyArgs copies one volume to another. No running guest may use either.
type CopyArgs struct {
	Source      string `json:"source"`              // "vg/lv"
	Destination string `json:"destination"`         // "vg/lv"
	Format      string `json:"format,omitempty"`    // source format, one of "raw", "qcow2"; by default the recorded format
	ToFormat    string `json:"to_format,omitempty"` // destination format, one of "raw", "qcow2"; by default that of the source
	Overwrite   bool   `json:"overwrite,omitempty"` // overwrite an existing destination instead of creating it
	Shared      bool   `json:"shared,omitempty"`    // read the source under a shared lock, as for a template
	Bandwidth   int64  `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
}

// MoveArgs moves a volume to another volume group, host or storage pool.
type MoveArgs struct {
	Volume     string `json:"volume"`                // "vg/lv"
	ToVG       string `json:"to_vg,omitempty"`       // copy the data to this volume group and update the guest
	ToHost     string `json:"to_host,omitempty"`     // transfer the lock to this host
	ToPool     string `json:"to_pool,omitempty"`     // refer to the volume through this libvirt storage pool
	Name       string `json:"name,omitempty"`        // name of the new logical volume; unchanged by default
	Format     string `json:"format,omitempty"`      // new format, one of "raw", "qcow2"; unchanged by default
	FromFormat string `json:"from_format,omitempty"` // current format if no guest declares it, one of "raw", "qcow2"
	Bandwidth  int64  `json:"bandwidth,omitempty"`   // MiB/s; unlimited by default
	Thin       bool   `json:"thin,omitempty"`        // create a thin volume; by default only for a thin source
}

// GuestMoveArgs moves a guest's disks to a volume group or directory, the guest to another host, or both.
type GuestMoveArgs struct {
	Guest   string   `json:"guest"`             // name
	ToVG    string   `json:"to_vg,omitempty"`   // destination volume group
	ToDir   string   `json:"to_dir,omitempty"`  // destination directory, an absolute path
	ToHost  string   `json:"to_host,omitempty"` // destination host
	Name    string   `json:"name,omitempty"`    // of the new volume or file, for a single disk; by default derived from the source
	Disks   []string `json:"disks,omitempty"`   // "vda", "vg/lv" or a path; by default the writable disks outside the destination
	Format  string   `json:"format,omitempty"`  // new format, one of "raw", "qcow2"; unchanged by default
	Thin    bool     `json:"thin,omitempty"`    // create thin volumes; by default only for thin sources
	Backing bool     `json:"backing,omitempty"` // with to_vg, also copy the templates and other backing images
	// Delete the volumes that the move has superseded, unless something needs them.
	DeleteSource bool `json:"delete_source,omitempty"`
	// With to_host, the members of its keep-together group that the caller moves too.
	With []string `json:"with,omitempty"`
	MigrationOptions
}

// Tiers of a move, cheapest first.
const (
	TierStays       = "stays"       // nothing is done
	TierTransfer    = "transfer"    // same volume, other host: only its lock moves
	TierLightweight = "lightweight" // same volume, other storage pool: the definition changes
	TierFull        = "full"        // other volume group: its data is copied
	TierDelete      = "delete"      // not a move: the volume is deleted
)
