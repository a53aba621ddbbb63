package api

import "time"

// RouteHostHistory tells what has happened to a host. Without the parameter, it has only the outages, of all hosts.
const RouteHostHistory = "/v1/hosts/history" // GET ?host=NAME -> HostHistory

// RoutePeerSigns is the path on which hosts exchange their last signs.
const RoutePeerSigns = "/v1/peer/signs"

// Values of HostOutage.Contact.
const (
	ContactAnswers  = "answers"
	ContactNoDaemon = "no-daemon" // SSH works
	ContactNoRoute  = "no-route"  // nothing responds at its address
	ContactFailed   = "failed"    // for another or an unknown reason
)

// Causes of a HostOutage.
const (
	CauseShutdown = "shutdown" // it was shut down or rebooted cleanly
	CauseStorage  = "storage"  // it has lost its storage, which usually ends in a reset by its watchdog
	CauseNetwork  = "network"  // it renews its leases, but cannot be reached
	CauseMemory   = "memory"   // its memory was exhausted
	CauseDaemon   = "daemon"   // virtlvmd or sanlock has ended or hangs
	CauseKernel   = "kernel"   // its kernel has crashed
	CauseWatchdog = "watchdog" // its watchdog has reset it, and nothing shows why
	CauseSudden   = "sudden"   // it has ended without signs, as in a power failure
	CauseUnknown  = Unknown
)

// Fates of an OutageGuest.
const (
	FateUnknown   = Unknown     // its host does not answer, and it may still be running
	FateSurvived  = "survived"  // the outage has ended without its crash
	FateDown      = "down"      // it has ended, and has not been started since
	FateRestarted = "restarted" // automatically
	FateStarted   = "started"   // by a command
	FateMoved     = "moved"     // by a live migration
)

// HostHistory is what the log says about a host.
type HostHistory struct {
	Host    string       `json:"host,omitempty"`
	Booted  time.Time    `json:"booted,omitzero"`   // absent if it is down, or the time is unknown
	Outages []HostOutage `json:"outages"`           // the latest, newest first
	Entries []LogEntry   `json:"entries,omitempty"` // the latest, newest first
}

// HostOutage is a period in which a host was down or silent. A time is absent if it is unknown, or has not come.
type HostOutage struct {
	ID   string `json:"id"` // of its entry in the log
	Host string `json:"host"`
	Type string `json:"type"`           // of that entry: "host.failed", "host.silent" or "host.shutdown"
	Boot string `json:"boot,omitempty"` // the ID of the boot in which it began

	Began       time.Time `json:"began,omitzero"`        // when the host was last known to work
	Noticed     time.Time `json:"noticed"`               // when the outage was recorded
	LastAnswer  time.Time `json:"last_answer,omitzero"`  // of its daemon
	LastRenewal time.Time `json:"last_renewal,omitzero"` // of its leases, as another host has observed it
	Expired     time.Time `json:"expired,omitzero"`      // when its leases were found expired
	Booted      time.Time `json:"booted,omitzero"`       // when it booted again
	Ended       time.Time `json:"ended,omitzero"`        // when it returned, or its next outage began

	// One of "shutdown", "storage", "network", "memory", "daemon", "kernel", "watchdog", "sudden", "unknown".
	Cause    string   `json:"cause"`
	Summary  string   `json:"summary"`            // the most likely cause in words
	Evidence []string `json:"evidence,omitempty"` // the reasons for it, which quote no line

	// The volume groups in which it has stopped renewing its leases.
	VGs []string `json:"vgs,omitempty"`
	// The outcome of the calls to it: "answers", "no-daemon" (SSH works), "no-route" (nothing responds) or "failed".
	Contact string `json:"contact,omitempty"`
	// Its daemon has answered after the renewals had stopped.
	Outlived bool `json:"outlived,omitempty"`
	// It has released its leases, or has announced its shutdown.
	Clean   bool          `json:"clean,omitempty"`
	Figures []HostFigures `json:"figures,omitempty"` // its last ones, oldest first
	Lines   []HostLine    `json:"lines,omitempty"`   // its last error lines, oldest first
	Found   *BootFindings `json:"found,omitempty"`   // what it has found after its next boot
	Guests  []OutageGuest `json:"guests,omitempty"`  // those that it was running, by name
}

// HostFigures are a sample of the state of a host. A figure that could not be read is absent.
type HostFigures struct {
	Time           time.Time `json:"time"`
	Load           *float64  `json:"load,omitempty"`            // the load average of one minute
	Memory         int64     `json:"memory,omitempty"`          // total bytes
	Available      *int64    `json:"available,omitempty"`       // bytes of memory
	CPUPressure    *float64  `json:"cpu_pressure,omitempty"`    // percent of the last ten seconds in which a task has waited for a processor
	MemoryPressure *float64  `json:"memory_pressure,omitempty"` // percent of them in which all tasks have waited for memory
	IOPressure     *float64  `json:"io_pressure,omitempty"`     // percent of them in which all tasks have waited for I/O
	RenewalAge     *int64    `json:"renewal_age,omitempty"`     // seconds since the renewal of its oldest host lease
}

// HostLine is a line from the system log of a host. It is untrusted text.
type HostLine struct {
	Time   time.Time `json:"time"`
	Source string    `json:"source"` // such as "kernel", "sanlock", "wdmd" or "systemd"
	Text   string    `json:"text"`
}

// BootFindings are what a host has found out about the end of its previous boot.
type BootFindings struct {
	Boot     string `json:"boot"`               // the ID of the new boot
	Previous string `json:"previous,omitempty"` // the ID of the previous boot, if it is known
	Clean    string `json:"clean"`              // whether it was shut down: "yes", "no" or "unknown"
	Watchdog string `json:"watchdog"`           // whether a watchdog reports that it has reset the host: "yes", "no" or "unknown"
	// The time of the last entry in the system log of the previous boot.
	LastEntry time.Time  `json:"last_entry,omitzero"`
	Panic     string     `json:"panic,omitempty"` // the kernel's message in pstore; untrusted text
	Lines     []HostLine `json:"lines,omitempty"` // the last error lines of the previous boot, oldest first
}

// OutageGuest is a guest that a host was running when its outage began. Only /v1/hosts/history has the fields after the UUID.
type OutageGuest struct {
	Name string `json:"name"`
	UUID string `json:"uuid,omitempty"`

	Crashed     bool      `json:"crashed,omitempty"`
	Fate        string    `json:"fate,omitempty"`         // "unknown", "survived", "down", "restarted", "started" or "moved"
	On          string    `json:"on,omitempty"`           // the host on which it ran next
	Time        time.Time `json:"time,omitzero"`          // since when it ran there
	DownSeconds int64     `json:"down_seconds,omitempty"` // absent if it is unknown
}
