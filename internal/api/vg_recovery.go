package api

import "time"

// RouteVGRecovery supplies `virtlvm vg recover`. It changes nothing on the shared storage.
const RouteVGRecovery = "/v1/vgs/recovery" // POST VGRecoveryRequest -> VGRecovery

// RoutePeerMetadata is the path on which a host sends its copy of a VG's metadata.
const RoutePeerMetadata = "/v1/peer/metadata"

// VGRecoveryRequest asks how to recover a volume group whose metadata was overwritten.
type VGRecoveryRequest struct {
	VG string `json:"vg"`
	// Copy is the text of a metadata backup, to use in place of the newest.
	Copy string `json:"copy,omitempty"`
	// Devices has the paths of the LUNs that cannot be recognized, by the UUID of their physical volume.
	Devices map[string]string `json:"devices,omitempty"`
	// Overwritten is the number of bytes that were overwritten at the start of each damaged LUN. Zeros are counted anyway.
	Overwritten int64 `json:"overwritten,omitempty"`
	// AcceptOutdated asks for the steps even if the copy is not known to be current.
	AcceptOutdated bool `json:"accept_outdated,omitempty"`
}

// Values of VGRecovery.Freshness.
const (
	CopyCurrent   = "current"   // nothing suggests a later change
	CopyUncertain = "uncertain" // a later change cannot be excluded
	CopyOutdated  = "outdated"  // there is evidence of a later change
)

// Values of VGRecovery.Leases.
const (
	LeasesIntact = "intact"
	LeasesLost   = "lost"
)

// VGRecovery describes the damage to a volume group, and its repair.
type VGRecovery struct {
	VG   string `json:"vg"`
	UUID string `json:"uuid,omitempty"`
	Host string `json:"host"` // to which File and the device paths refer
	// Intact means that there is nothing to repair.
	Intact bool           `json:"intact"`
	Copies []MetadataCopy `json:"copies"`
	// File contains the chosen copy, in the format that LVM stores on a LUN.
	File      string       `json:"file,omitempty"`
	Freshness string       `json:"freshness,omitempty"` // of the chosen copy: current, uncertain or outdated
	Doubts    []string     `json:"doubts,omitempty"`    // why it is not current
	LUNs      []DamagedLUN `json:"luns,omitempty"`
	Leases    string       `json:"leases,omitempty"` // intact or lost; absent without sanlock
	// Steps repair the damage. They are absent if the VG is intact, or if there is a Problem.
	Steps   []RecoveryStep `json:"steps,omitempty"`
	Problem string         `json:"problem,omitempty"` // what prevents the steps, and what to do
}

// MetadataCopy is a version of a volume group's metadata.
type MetadataCopy struct {
	Host    string    `json:"host"`
	Source  string    `json:"source"` // a file or a device
	UUID    string    `json:"uuid"`   // of the VG
	Seqno   int64     `json:"seqno"`  // LVM raises it with each change
	Written time.Time `json:"written"`
	Chosen  bool      `json:"chosen,omitempty"`
}

// DamagedLUN is a physical volume that has lost its label or metadata.
type DamagedLUN struct {
	PV          string `json:"pv"` // UUID
	Device      string `json:"device"`
	Overwritten int64  `json:"overwritten"` // bytes at its start
	// Volumes have extents in the overwritten range, so their data is lost.
	Volumes []string `json:"volumes,omitempty"`
}

// RecoveryStep must have succeeded on all its hosts before the next one begins.
type RecoveryStep struct {
	Text     string   `json:"text"`
	Hosts    []string `json:"hosts"`
	Commands []string `json:"commands,omitempty"` // for root's shell; stop at the first that fails
}
