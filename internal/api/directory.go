package api

// RouteGuestDirectory lists guests by name, whether they run or not.
const RouteGuestDirectory = "/v1/guests/directory" // GET ?guest=NAME|UUID&tag=TAG -> GuestDirectory

// GuestDirectory lists the guests that run or are defined on the hosts of the cluster.
type GuestDirectory struct {
	Host   string       `json:"host"`   // the host that answers
	Guests []GuestEntry `json:"guests"` // sorted by name and host
	// Unreachable lists the hosts whose guests are missing: they did not answer.
	Unreachable []string `json:"unreachable,omitempty"`
	// Down lists the hosts whose leases have expired. They run no guest, but their definitions are missing.
	Down []string `json:"down,omitempty"`
}

// GuestEntry identifies a guest on one host.
type GuestEntry struct {
	Name  string   `json:"name"`
	UUID  string   `json:"uuid"` // empty if the definition cannot be read
	Host  string   `json:"host"`
	ID    int      `json:"id,omitempty"`   // libvirt's ID of a running guest on Host
	State string   `json:"state"`          // libvirt's state, GuestShutOff or Unknown
	Tags  []string `json:"tags,omitempty"` // sorted
	// DiskChanges says how the disks of a running guest differ from its definition on Host.
	DiskChanges []string `json:"disk_changes,omitempty"`
}

// GuestShutOff is the state of a guest that is defined but not running.
const GuestShutOff = "shut off"
