package api

import "time"

// Status summarizes the state of this host.
type Status struct {
	Host       string         `json:"host"`
	BootID     string         `json:"boot_id"`
	Version    Version        `json:"version"`
	Started    time.Time      `json:"started"`           // when the daemon started
	Ready      bool           `json:"ready"`             // the first reconciliation pass has finished
	BreakGlass bool           `json:"break_glass"`       // guests start unprotected
	Drained    bool           `json:"drained,omitempty"` // the host is out of placement
	Database   string         `json:"database"`          // "ok", or a description of the journal's fault
	Lockd      string         `json:"lockd"`             // "ok", or a description of the fault in lvmlockd or sanlock
	VGs        []VG           `json:"vgs"`
	Guests     int            `json:"guests"`           // number of running guests
	Holds      HoldCounts     `json:"holds"`            // holds on this host by mode
	Pending    []Unwanted     `json:"pending"`          // volumes not in their wanted mode
	Problems   []string       `json:"problems"`         // conditions that need attention
	Events     []Incident     `json:"events,omitempty"` // the last 20 of a week in the log, newest first
	Alarms     []Alarm        `json:"alarms,omitempty"` // the problems, and what the other fields imply
	Spool      SpoolSummary   `json:"spool"`
	Commands   CommandSummary `json:"commands"`
	// The number of events that are left out, because only root and the group virtlvm may read them.
	EventsWithheld int `json:"events_withheld,omitempty"`
}

// EventUnsafeJob is the kind of incident in which a block job or backup wrote a volume without exclusive access.
const EventUnsafeJob = "unsafe-job"

// SpoolSummary counts hook events waiting on disk.
type SpoolSummary struct {
	Waiting int `json:"waiting"` // not yet processed
	Broken  int `json:"broken"`  // unreadable
}

// HoldCounts counts holds by the lock mode they want.
type HoldCounts struct {
	Exclusive int `json:"exclusive"`          // holds that need an exclusive lock
	Shared    int `json:"shared"`             // holds that need a shared lock
	Ending    int `json:"ending"`             // holds being released
	Retained  int `json:"retained,omitempty"` // exclusive holds without a user
}

// Unwanted is a volume whose actual state is not the wanted one.
type Unwanted struct {
	Volume  string    `json:"volume"` // "vg/lv"
	Guest   string    `json:"guest,omitempty"`
	Wanted  string    `json:"wanted"` // "off", "sh", "ex"
	Actual  string    `json:"actual"` // "off", "sh", "ex", "dm without lock", "lock without dm", "unknown"
	Since   time.Time `json:"since"`
	Next    string    `json:"next,omitempty"`    // next action, such as "lvchange -aey"; absent during a guest's start
	NextTry time.Time `json:"next_try,omitzero"` // latest time of the next attempt; absent if it is due
	Failed  time.Time `json:"failed,omitzero"`   // time of the last failure
	Reason  string    `json:"reason"`            // why the states differ
}

// VG is a volume group as this host sees it.
type VG struct {
	Name      string `json:"name"`
	UUID      string `json:"uuid"`
	LockType  string `json:"lock_type"`       // "sanlock", "dlm", "none"
	InScope   bool   `json:"in_scope"`        // managed by virtlvm
	Lockspace string `json:"lockspace"`       // "started", "stopped", "unknown"
	Stuck     string `json:"stuck,omitempty"` // the operation that is not responding, and since when
	Volumes   int    `json:"volumes"`         // number of volumes
	Held      int    `json:"held"`            // volumes with a hold on this host

	Size       int64   `json:"size"`       // bytes
	Free       int64   `json:"free"`       // bytes, including the reserve
	Reserve    int64   `json:"reserve"`    // bytes that only existing thin volumes may take
	Overcommit float64 `json:"overcommit"` // size of all volumes when full, divided by that of the volume group
}

// Volume is a logical volume as seen from this host.
type Volume struct {
	Name    string   `json:"name"`   // "vg/lv"
	UUID    string   `json:"uuid"`   // LV uuid
	Type    string   `json:"type"`   // LVM segment type, such as "linear"
	Size    int64    `json:"size"`   // allocated bytes
	Wanted  string   `json:"wanted"` // mode that this host needs: "off", "sh" or "ex"
	Actual  string   `json:"actual"` // "off", "sh", "ex", "dm without lock", "lock without dm" or "unknown"
	Open    bool     `json:"open"`   // open on this host
	Holders []Holder `json:"holders"`
	Known   string   `json:"known"` // source of `holders`: "lease", "hint", "peers" or "unknown"
	Guests  []string `json:"guests"`
	Note    string   `json:"note,omitempty"` // warning for the administrator

	Tags []string `json:"tags,omitempty"` // LVM tags
	// Image format, absent for raw. Listings use only LVM tags for the format, backing image and overlays; a single
	// volume is also resolved from definitions and image headers.
	Format   string   `json:"format,omitempty"`
	Backing  string   `json:"backing,omitempty"`  // backing image: "vg/lv", a path, or the UUID of a volume outside the listing
	Children []string `json:"children,omitempty"` // overlays that use this volume as their backing image

	VirtualSize int64    `json:"virtual_size,omitempty"` // bytes that a guest sees; in listings, only for thin volumes
	Reclaimable int64    `json:"reclaimable,omitempty"`  // estimated bytes that volume.compact would return; only for thin volumes
	Used        int64    `json:"used,omitempty"`         // bytes of data and metadata in a qcow2 image; in listings, only for thin volumes
	Thin        bool     `json:"thin,omitempty"`         // the volume grows on demand
	Template    bool     `json:"template,omitempty"`     // no guest can write to it
	Encrypted   bool     `json:"encrypted,omitempty"`    // omitted from listings
	UsedBy      []string `json:"used_by,omitempty"`      // one sentence per dependent guest; omitted from listings

	// For a template, the "vg/name" under which new guests get it, or got it until it was replaced.
	TemplateName string `json:"template_name,omitempty"`
	Replaced     bool   `json:"replaced,omitempty"` // a later image has taken the name of this template
	// The names of the guests, on any host, that have this template as a backing image or in a drive; only with purposes=true.
	Users []string `json:"users,omitempty"`

	Disk    DiskIdentity `json:"disk,omitzero"`
	Writers []string     `json:"writers,omitempty"` // names of the guests that have it as a writable disk; omitted from listings
	// For an old layer or a leftover, a sentence that names the current disk. It is omitted from listings.
	Outdated string `json:"outdated,omitempty"`

	// One of "disk", "snapshot", "backing", "template", "leftover", "unattached", "incomplete", "internal", "unknown".
	// Only a listing with purposes=true has this field and the next two.
	Purpose string `json:"purpose,omitempty"`
	Guest   string `json:"guest,omitempty"`  // name of the guest that has or had the volume, on any host
	Target  string `json:"target,omitempty"` // of that guest's disk, such as "vda"
}

// Holder is a host that holds a volume's lock.
type Holder struct {
	Host   string `json:"host"`              // name, or "host_id N" if the name is unknown
	HostID int    `json:"host_id"`           // sanlock host ID
	Mode   string `json:"mode"`              // "sh", "ex", or "off" if the volume is active without a lock
	State  string `json:"state"`             // "live", "fail", "dead", "unknown"
	FreeIn int    `json:"free_in,omitempty"` // seconds until the lease of a failed host expires, if known
}

// Guest is a guest that runs here or has holds here.
type Guest struct {
	Name          string      `json:"name"`
	UUID          string      `json:"uuid"`
	State         string      `json:"state"`         // libvirt's state, "gone", or "unknown"
	PID           int         `json:"pid"`           // process ID of QEMU
	Job           string      `json:"job,omitempty"` // libvirt's async job, such as "migration out"
	Volumes       []GuestDisk `json:"volumes"`
	CanMigrate    bool        `json:"can_migrate"`              // this host knows of no obstacle to a live migration
	CannotMigrate []string    `json:"cannot_migrate,omitempty"` // one line per obstacle
	Note          string      `json:"note,omitempty"`
}

// GuestDisk is a volume that a guest uses.
type GuestDisk struct {
	Volume string `json:"volume"` // "vg/lv"
	Role   string `json:"role"`   // "writable", "shareable", "readonly", "backing", "mirror"
	Phase  string `json:"phase"`  // hold phase: "held", "lent", "incoming" or "ending"
	Wanted string `json:"wanted"`
	Actual string `json:"actual"`
}

// HookRecord is the journal record of a hook call.
type HookRecord struct {
	ID       int64         `json:"id"` // unique on this host
	Guest    string        `json:"guest"`
	UUID     string        `json:"uuid"`
	Op       string        `json:"op"`
	SubOp    string        `json:"sub_op"`
	Extra    string        `json:"extra"`
	Received time.Time     `json:"received"`
	Duration time.Duration `json:"duration"` // nanoseconds; 0 while it runs
	Verdict  string        `json:"verdict"`  // "running", "allowed", "refused", "noted", "bypassed", "gone", "interrupted"
	Message  string        `json:"message,omitempty"`
	Spooled  bool          `json:"spooled"`
}
