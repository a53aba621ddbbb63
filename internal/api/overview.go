package api

import "time"

// Routes that combine the answers of all hosts.
const (
	RouteAlarms          = "/v1/alarms"            // GET -> []Alarm
	RouteCheckAlarms     = "/v1/check/alarms"      // GET -> []Alarm
	RouteGuestResources  = "/v1/cluster/resources" // GET ?guest=NAME&tag=TAG -> []GuestResources
	RouteGuestDisk       = "/v1/cluster/disk"      // GET ?guest=NAME&target=TARGET -> GuestDrive
	RouteCapacity        = "/v1/cluster/capacity"  // GET -> []HostCapacity
	RouteNetworks        = "/v1/cluster/networks"  // GET -> []string
	RouteClusterCommands = "/v1/cluster/commands"  // GET -> []HostCommands
	RouteBackups         = "/v1/backups"           // GET ?uuid=UUID&dir=DIR -> []BackupDirectory
)

// GuestResources describes the live configuration of a guest, or its current definition if it is shut off.
type GuestResources struct {
	Name      string         `json:"name"`
	UUID      string         `json:"uuid"`
	CPUs      int            `json:"cpus,omitempty"`   // number of virtual CPUs
	Memory    int64          `json:"memory,omitempty"` // bytes at boot
	Addresses []GuestAddress `json:"addresses,omitempty"`
	MACs      []string       `json:"macs,omitempty"` // of the interfaces of a running guest
	Drives    []GuestDrive   `json:"drives,omitempty"`
	Pending   []string       `json:"pending,omitempty"` // see GuestSettings
	Problem   string         `json:"problem,omitempty"` // why something is missing
	// When the guest was started, on whichever host. Absent unless it is running, and that is known.
	RunningSince time.Time `json:"running_since,omitzero"`
}

// GuestDrive is a disk or a CD drive. Its sizes are known only for a managed volume.
type GuestDrive struct {
	Target    string `json:"target"`              // such as "vda"
	Device    string `json:"device"`              // "disk", "cdrom", "floppy" or "lun"
	Source    string `json:"source,omitempty"`    // "vg/lv" or a path; absent for an empty drive and a network disk
	Format    string `json:"format,omitempty"`    // such as "raw"
	Size      int64  `json:"size,omitempty"`      // bytes that the guest sees
	Allocated int64  `json:"allocated,omitempty"` // bytes of the volume and the guest's snapshot layers below it
	Used      int64  `json:"used,omitempty"`      // bytes of those that contain data; only for a thin volume
	Seed      bool   `json:"seed,omitempty"`      // it contains the configuration for cloud-init
	Shared    bool   `json:"shared,omitempty"`    // it is read-only or shareable
	Encrypted bool   `json:"encrypted,omitempty"` // the definition gives it a secret

	Disk DiskIdentity `json:"disk,omitzero"`
	// Template is set if the disk is linked to one.
	Template *DriveTemplate `json:"template,omitempty"`
	// Copy is set for a disk whose guest has started before its import or restore was complete.
	Copy *DiskCopy `json:"copy,omitempty"`
}

// DriveTemplate is the template that is a backing image of a disk.
type DriveTemplate struct {
	Name     string `json:"name"`               // "vg/name"
	Volume   string `json:"volume"`             // "vg/lv" of the image that the disk has
	Replaced bool   `json:"replaced,omitempty"` // new guests get a later image
}

// Values of HostCapacity.Takeover, besides Unknown.
const (
	TakeoverPossible   = "possible"
	TakeoverIncomplete = "incomplete"
	TakeoverUnneeded   = "no HA guests"
)

// HostCapacity describes the memory of a live host, and the effect of its failure.
type HostCapacity struct {
	Host     string `json:"host"`
	Memory   int64  `json:"memory"`   // bytes
	Free     int64  `json:"free"`     // bytes that a new guest can use, including huge pages
	Assigned int64  `json:"assigned"` // bytes of the running guests
	Guests   int    `json:"guests"`   // number of running guests
	// Whether the other hosts could restart its HA guests, one of "possible", "incomplete", "no HA guests", "unknown".
	Takeover   string   `json:"takeover"`
	Shortfalls []string `json:"shortfalls,omitempty"` // the guests that would stay down or overcommit a host, and why
	// What would become of each of its HA guests, in the order of their restarts.
	Forecast []GuestForecast `json:"forecast,omitempty"`
	// Why it could not restart HA guests of other hosts that are allowed on it, whatever memory is free.
	Obstacles []string `json:"obstacles,omitempty"`
	Problem   string   `json:"problem,omitempty"` // why the numbers are 0
}

// Values of GuestForecast.Outcome, besides Unknown.
const (
	OutcomeRestarts    = "restarts"
	OutcomeOvercommits = "overcommits"
	OutcomeStaysDown   = "stays down"
)

// GuestForecast says what would become of an HA guest if its host failed now.
type GuestForecast struct {
	Guest string `json:"guest"`
	// One of "restarts", "overcommits", "stays down", "unknown".
	Outcome string `json:"outcome"`
	To      string `json:"to,omitempty"`     // the host that would restart it
	Reason  string `json:"reason,omitempty"` // absent if the outcome is "restarts"
}

// HostCommands lists the unfinished and the newest commands in the journal of a host.
type HostCommands struct {
	Host     string    `json:"host"`
	Commands []Command `json:"commands"`          // newest first
	Problem  string    `json:"problem,omitempty"` // why they cannot be listed
}

// BackupDirectory is a backup directory as one host sees it.
type BackupDirectory struct {
	Host    string   `json:"host"`          // the executor for commands that use these backups
	Dir     string   `json:"dir,omitempty"` // absent if the host did not answer
	Backups []Backup `json:"backups"`       // by guest, oldest first
	Problem string   `json:"problem,omitempty"`
}
