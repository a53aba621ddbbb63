package api

import "time"

// LendRequest asks the source of a live migration to share a guest's volumes with the
// caller until the migration ends.
type LendRequest struct {
	UUID     string        `json:"uuid"`
	Guest    string        `json:"guest"`              // for messages
	Attempt  string        `json:"attempt,omitempty"`  // identifies the migration in both hosts' records
	Patience time.Duration `json:"patience,omitempty"` // how long the source may wait, in nanoseconds; 0 selects its default
	// CopyChecked is set if the migration copies storage only to disks that a command has created for it.
	CopyChecked bool `json:"copy_checked,omitempty"`
}

// LendAnswer is the source's answer; a refusal is an Error.
type LendAnswer struct {
	Migrating bool         `json:"migrating"`         // false for an offline migration, which shares no volumes
	Grant     string       `json:"grant,omitempty"`   // identifies the source's consent to this migration
	Volumes   []LentVolume `json:"volumes,omitempty"` // includes backing chains and hot-plugged disks
	// IgnoreFlushes has the targets of the disks that run with the cache mode unsafe.
	IgnoreFlushes []string `json:"ignore_flushes,omitempty"`
}

// LentVolume is one volume of a guest, by the uuids of its VG and LV.
type LentVolume struct {
	VGUUID string `json:"vg_uuid"`
	LVUUID string `json:"lv_uuid"`
	Name   string `json:"name"` // "vg/lv" at the source
	Role   string `json:"role"` // see model.Role
}

// GrantQuery asks the source whether the migration of a grant is still in progress.
type GrantQuery struct {
	UUID  string `json:"uuid"`
	Grant string `json:"grant"`
	// Prepare: the migration's own `prepare` is waiting for the answer.
	Prepare bool `json:"prepare,omitempty"`
}

// GrantAnswer answers GrantQuery.
type GrantAnswer struct {
	Good   bool   `json:"good"`
	Reason string `json:"reason,omitempty"` // why not
}

// PeerNotice prompts a peer to observe a guest again. It may be lost.
type PeerNotice struct {
	UUID string `json:"uuid"`
}

// WritersQuery asks whether the peer holds one of these volumes for exclusive writing, including during a
// migration.
type WritersQuery struct {
	Volumes []LentVolume `json:"volumes"`
	// Passive forbids CallNamed to activate a volume in order to read its header.
	Passive bool `json:"passive,omitempty"`
	// Batch is that of PeerPlan. Only CallNamed uses it.
	Batch string `json:"batch,omitempty"`
}

// WritersAnswer names the first matching volume and its guest, if any. Only CallNamed sets the other fields.
type WritersAnswer struct {
	Volume string      `json:"volume,omitempty"` // "vg/lv"
	Guest  string      `json:"guest,omitempty"`
	Saved  bool        `json:"saved,omitempty"`  // the guest has a managed-save image; such guests are reported first
	Format string      `json:"format,omitempty"` // image format in the definition
	Uses   []VolumeUse `json:"uses,omitempty"`   // every dependency
}

// GuestQuery requests the state of a guest on a peer.
type GuestQuery struct {
	UUID string `json:"uuid,omitempty"`
	Name string `json:"name,omitempty"` // used if the UUID is unknown
	// Attempt names a migration to that host, see GuestAnswer.Ran.
	Attempt string `json:"attempt,omitempty"`
}

// GuestAnswer answers GuestQuery.
type GuestAnswer struct {
	Runs    bool   `json:"runs"`            // its CPUs are running
	Present bool   `json:"present"`         // a QEMU process exists or cannot be ruled out
	State   string `json:"state"`           // libvirt's state, "gone" or "unknown"
	Defined bool   `json:"defined"`         // a definition was found
	Saved   bool   `json:"saved,omitempty"` // it has a managed-save image there
	// Booted is set if the running guest was started there, and has not arrived by a migration. Release 0.6.0 omits it.
	Booted bool `json:"booted,omitempty"`
	Ran    Ran  `json:"ran,omitempty"` // whether it has run since GuestQuery.Attempt
	// RetractedGrant is the grant of the last incoming migration, if the gate proves that its QEMU has ended without running.
	RetractedGrant string `json:"retracted_grant,omitempty"`
}

// Ran answers whether a guest has run on a host.
type Ran string

// Values of Ran.
const (
	RanUnknown Ran = ""
	RanThere   Ran = "yes"
	RanNever   Ran = "no"
)

// Hello identifies a daemon.
type Hello struct {
	Version Version   `json:"version"`
	Now     time.Time `json:"now"`
	BootID  string    `json:"boot_id,omitempty"` // empty if not reported
	Drained bool      `json:"drained,omitempty"` // the host is out of placement
}

// LocksQuery requests the state of a VG's volumes on a peer.
type LocksQuery struct {
	VG string `json:"vg"`
}

// LocksAnswer lists the volumes that are locked, active or held on the peer.
type LocksAnswer struct {
	// HostID is 0 if unknown. In a VG without lvmlockd it is the position in the member list, starting at 1.
	HostID  int         `json:"host_id"`
	Started bool        `json:"started"` // the lockspace is started there
	Volumes []LocalLock `json:"volumes"`
}

// LocalLock is the state of a volume on one host.
type LocalLock struct {
	UUID   string   `json:"uuid"` // LV uuid
	Mode   string   `json:"mode"` // of its own lock: "off", "sh", "ex"
	Orphan bool     `json:"orphan,omitempty"`
	Active bool     `json:"active"`
	Open   bool     `json:"open"`
	Use    string   `json:"use,omitempty"` // see UseGuest
	Guests []string `json:"guests,omitempty"`
}

// ReleaseRequest asks a peer to release an unused volume.
type ReleaseRequest struct {
	Volume   string `json:"volume"` // "vg/lv"
	VGUUID   string `json:"vg_uuid"`
	LVUUID   string `json:"lv_uuid"`
	Transfer bool   `json:"transfer,omitempty"` // requested by an operator, so manual activations are released too
}

// ReleaseAnswer describes the released hold.
type ReleaseAnswer struct {
	Mode  string `json:"mode"`            // "off": it was not held
	Use   string `json:"use,omitempty"`   // see UseGuest
	Guest string `json:"guest,omitempty"` // that used it last
}

// RetainRequest asks a peer to acquire a free volume and retain its lock.
type RetainRequest struct {
	Volume string `json:"volume"`
	VGUUID string `json:"vg_uuid"`
	LVUUID string `json:"lv_uuid"`
	// A rollback passes the fields of the ReleaseAnswer. The default is an exclusive, retained lock.
	Mode  string `json:"mode,omitempty"`
	Use   string `json:"use,omitempty"`
	Guest string `json:"guest,omitempty"`
}

// LockdQuery names a VG.
type LockdQuery struct {
	VG string `json:"vg"`
}

// LockdAnswer has the mode, "ex" or "sh", of each locked volume by UUID.
type LockdAnswer struct {
	Modes map[string]string `json:"modes"`
}

// ClaimsQuery requests the claims on some volumes. It is refused if the two hosts' member lists differ.
type ClaimsQuery struct {
	VG      string   `json:"vg"`
	Members []string `json:"members"` // the caller's list, sorted
	BootID  string   `json:"boot_id"` // of the caller
	LVs     []string `json:"lvs"`     // uuids
}

// ClaimsAnswer lists the requested volumes that the peer wants, has claimed or has active.
type ClaimsAnswer struct {
	BootID string  `json:"boot_id"`
	Claims []Claim `json:"claims"`
}

// Claim is one host's state for a volume in a VG without lvmlockd. If only Wanted is set, the host is still
// querying the other members.
type Claim struct {
	LV      string `json:"lv"`      // uuid
	Wanted  string `json:"wanted"`  // "off", "sh", "ex": what its guests need there
	Claimed string `json:"claimed"` // what the others have granted
	Active  bool   `json:"active"`
	By      string `json:"by"` // owner, for messages; empty if unknown
}
