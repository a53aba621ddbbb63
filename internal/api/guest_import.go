package api

// Command types that import guests.
const (
	KindGuestImport = "guest.import" // GuestImportArgs -> NewGuestResult
)

// GuestImportArgs creates and registers a guest from the export of another hypervisor. Its disks become thin volumes.
type GuestImportArgs struct {
	// Absolute path on the executor: an .ova, .ovf, .vmx, libvirt .xml or Proxmox .conf file, or a directory that contains one of them.
	Source string `json:"source"`
	Name   string `json:"name,omitempty"` // by default the name in the source
	VG     string `json:"vg,omitempty"`   // by default the only managed volume group
	// A CPU model, "host-model" or "host-passthrough", then any of ",+FEATURE" and ",-FEATURE". By default the best model of all hosts.
	CPU     string `json:"cpu,omitempty"`
	Machine string `json:"machine,omitempty"` // "q35", "pc", or one of their versions
	// Each is "OLD=NEW", or "NEW" for all other networks of the source. NEW is a libvirt network, a bridge, or "none" to
	// drop the interface. By default a network keeps its name, or the source's only network becomes the cluster's only one.
	Networks  []string `json:"networks,omitempty"`
	Storages  []string `json:"storages,omitempty"`  // each is "NAME=DIR" for a storage of Proxmox; only root may
	KeepUUID  bool     `json:"keep_uuid,omitempty"` // keep the BIOS UUID and the serial number
	OS        string   `json:"os,omitempty"`        // "linux" or "windows"; by default as the source says
	Convert   bool     `json:"convert,omitempty"`   // install virtio drivers with virt-v2v; only root may
	HA        bool     `json:"ha,omitempty"`        // enable automatic restart
	Start     bool     `json:"start,omitempty"`     // start the guest on the most suitable host
	Tags      []string `json:"tags,omitempty"`
	Bandwidth int64    `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
	// StartNow starts the guest at once, and copies its disks while it runs. Only root may.
	StartNow bool `json:"start_now,omitempty"`
}
