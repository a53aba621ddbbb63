package api

// Command types for templates and clones.
const (
	KindVolumeTemplate = "volume.template" // TemplateArgs -> TemplateResult
	KindGuestClone     = "guest.clone"     // CloneArgs -> CloneResult
)

// TemplateArgs marks a volume as a template, which no guest can lock exclusively.
type TemplateArgs struct {
	Volume string `json:"volume"`           // "vg/lv"
	Format string `json:"format,omitempty"` // format to record if nothing declares it, one of "raw", "qcow2"
	Undo   bool   `json:"undo,omitempty"`   // turn a template without dependents into an ordinary volume
}

// TemplateResult is the result of volume.template.
type TemplateResult struct {
	Volume   string `json:"volume"` // "vg/lv"
	Template bool   `json:"template"`
}

// CloneArgs defines a new guest with copies of the writable disks of a guest that is shut off, or of a snapshot.
type CloneArgs struct {
	Guest     string `json:"guest"`               // name of the source
	Name      string `json:"name"`                // name of the new guest
	Linked    bool   `json:"linked,omitempty"`    // use templates as backing images instead of copying them
	ToVG      string `json:"to_vg,omitempty"`     // volume group of the new disks; by default that of each source
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s; unlimited by default
	Thin      bool   `json:"thin,omitempty"`      // create thin volumes; by default only for thin sources
	Snapshot  string `json:"snapshot,omitempty"`  // clone this snapshot of the source, which may then be running
	// The network of each interface, as in guest.create, or the single value "none". By default those of the source.
	Networks []string `json:"networks,omitempty"`
	HA       bool     `json:"ha,omitempty"`    // enable automatic restart
	Start    bool     `json:"start,omitempty"` // start the guest on the most suitable host
	Tags     []string `json:"tags,omitempty"`
	// Public keys for cloud-init. Like the next two arguments, they replace that part of the source's seed, or add a seed.
	SSHKeys       []string `json:"ssh_keys,omitempty"`
	UserData      string   `json:"user_data,omitempty"`      // confidential, as in guest.create
	NetworkConfig string   `json:"network_config,omitempty"` // confidential too
	Addressing
}

// CloneResult is the result of guest.clone.
type CloneResult struct {
	Guest string       `json:"guest"`
	UUID  string       `json:"uuid"`
	Host  string       `json:"host"` // host on which the new guest is defined
	Disks []ClonedDisk `json:"disks,omitempty"`
	// Registered is set if every host defines the guest. Otherwise a warning says why a new guest is not registered.
	Registered bool `json:"registered,omitempty"`
	// NotInherited names, in words, the tags and settings of the original that a copy does not get.
	NotInherited []string `json:"not_inherited,omitempty"`
}

// ClonedDisk is a volume that was created for a clone.
type ClonedDisk struct {
	Target  string `json:"target"` // "vda", "nvram"
	From    string `json:"from"`   // "vg/lv" or a file
	To      string `json:"to"`     // "vg/lv"
	Format  string `json:"format"`
	Backing string `json:"backing,omitempty"` // path of the image that the new volume depends on
}
