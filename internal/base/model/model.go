// Package model defines volumes, lock modes, roles, holds,
// guests and commands, with their states and legal transitions. No I/O.
package model

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// LockMode is the mode of an LV lock (lvmlockd) on one host.
type LockMode string

// Lock modes, weakest first.
const (
	ModeOff LockMode = "off" // no lock
	ModeSH  LockMode = "sh"  // shared with other hosts
	ModeEX  LockMode = "ex"  // exclusive to this host
)

// Covers reports whether a lock held in mode m is enough for want.
func (m LockMode) Covers(want LockMode) bool { return m.rank() >= want.rank() }

// Max returns the stronger of two modes.
func (m LockMode) Max(o LockMode) LockMode {
	if o.rank() > m.rank() {
		return o
	}
	return m
}

func (m LockMode) rank() int {
	switch m {
	case ModeEX:
		return 2
	case ModeSH:
		return 1
	}
	return 0
}

// VolumeID identifies a logical volume for as long as it exists: the uuids LVM gave the
// volume group and the volume, in LVM's own form with dashes. Names can change, ids not.
type VolumeID struct{ VG, LV string }

// DMUUID is the device-mapper uuid of the volume's device: "LVM-" and both uuids
// without dashes.
func (id VolumeID) DMUUID() string {
	return "LVM-" + strings.ReplaceAll(id.VG, "-", "") + strings.ReplaceAll(id.LV, "-", "")
}

// Volume is a logical volume as LVM's metadata describes it.
type Volume struct {
	ID       VolumeID
	VG, LV   string // names
	LockType string // of the VG: "sanlock", "dlm", "none"
	// VGExtentSize, VGSize and VGFree are in bytes.
	VGExtentSize, VGSize, VGFree int64
	// VGSequence is the number that LVM increments with each change to the VG's metadata; 0 if it was not read.
	VGSequence int64
	SegType    string // of the first segment: "linear", "striped", "thin", "raid1", ...
	// LeaseOffset is the byte offset of the volume's lease in the VG's lvmlock volume,
	// 0 for a dlm lock, and -1 where it has none (a thin volume's lock is its pool's).
	LeaseOffset int64
	Tags        []string
	Origin      string // LV name of a snapshot's origin, else ""
	Pool        string // LV name of a thin volume's pool, else ""
	Size        int64  // bytes
	Moving      bool   // pvmove is moving its extents, or was interrupted
	// LockLV is the uuid of the LV whose lock protects this one: its own, or its thin
	// pool's.
	LockLV string
	// Segments are its areas as LVM lists them.
	Segments []Segment `json:"-"`
}

// Segment is an area of a volume. Sizes are in bytes.
type Segment struct {
	Type                string
	Start, Size, Stripe int64
	Devices             string // such as "/dev/sdb(17)"
}

// Name is "vg/lv", the form every LVM command takes.
func (v Volume) Name() string { return v.VG + "/" + v.LV }

// Alone reports that a volume can be active on one host only, by its type (measured with LVM 2.03.31).
// The origin of a snapshot is not included: older versions share it.
func (v Volume) Alone() bool {
	switch v.SegType {
	case "", "linear", "striped", "writecache": // "": not known
		return v.Origin != ""
	}
	return true
}

// HasTag reports whether the volume carries an LVM tag.
func (v Volume) HasTag(tag string) bool { return slices.Contains(v.Tags, tag) }

// TagsWith returns the tags that start with prefix.
func (v Volume) TagsWith(prefix string) []string {
	return slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool { return !strings.HasPrefix(tag, prefix) })
}

// Role is what a guest does with a volume; it decides the lock mode.
type Role string

// Roles.
const (
	RoleWritable  Role = "writable"  // an ordinary disk
	RoleShareable Role = "shareable" // <shareable/>: the guests coordinate writes themselves
	RoleReadOnly  Role = "readonly"  // <readonly/>
	RoleBacking   Role = "backing"   // below a qcow2 overlay
	RoleMirror    Role = "mirror"    // target of a running block job
)

// Mode is the lock mode a role needs.
func (r Role) Mode() LockMode {
	switch r {
	case RoleWritable, RoleMirror:
		return ModeEX
	}
	return ModeSH
}

// Need is one volume that a guest needs on the host where it runs.
type Need struct {
	Volume Volume
	Role   Role
	Disk   string // target name of the disk, such as "vda"
	Source string // how the disk refers to the volume
}

// Mode is how the lock is held. It is exclusive even for a reader if LVM cannot share the volume.
func (n Need) Mode() LockMode {
	if n.Volume.Alone() {
		return ModeEX
	}
	return n.Role.Mode()
}

// Phase is the stored state of a hold; see docs/development/handoff.md.
type Phase string

// Phases. "lent" and "incoming" belong to a live migration.
const (
	PhaseHeld     Phase = "held"     // wanted in the role's mode
	PhaseLent     Phase = "lent"     // wanted SH: this host is the source of a migration
	PhaseIncoming Phase = "incoming" // wanted SH: this host is the destination
	PhaseEnding   Phase = "ending"   // wanted off
)

// OwnerOperator owns the holds that `virtlvm volume activate` creates.
const OwnerOperator = "operator"

// Hold records that Owner needs Volume on this host.
type Hold struct {
	Owner  string // guest uuid, OwnerOperator, OwnerRetained, or see CommandOwner and Process
	Guest  string // guest name, for messages; of a retained volume the last guest, or empty
	Volume VolumeID
	LockLV string // uuid of the LV whose lock protects the volume: see Volume.LockLV
	Name   string // "vg/lv" when last seen
	Role   Role
	Mode   LockMode // mode while held, from the role
	Phase  Phase
	// Claim is the mode that the other hosts have granted in a VG without lvmlockd; see docs/development/locking.md.
	// Until it equals the wanted mode, the hold is only an intent. "" and off mean none.
	Claim  LockMode
	BootID string
	// Attempt ties a hold to the start that created it.
	Attempt Attempt
	Grant   Grant // of the live migration the hold takes part in
	// Prepared is set by the `prepare` of an incoming migration. It is not stored: after a restart, it follows from
	// the presence of the guest's QEMU.
	Prepared bool
	Since    int64 // unix milliseconds of the last change of phase
	Position Position
}

// Fenced records an operator's declaration that a host is powered off, so that it no longer blocks VGs without
// lvmlockd. It ends when that host responds or the declaring host reboots.
type Fenced struct {
	Host   string
	BootID string // of the boot that was declared off, as far as it was known
	Here   string // boot id of the declaring host
	By     string
	At     int64 // unix milliseconds
}

// Grant is the consent of the source of a live migration that the destination shares
// the guest's volumes until that migration ends.
type Grant struct {
	ID   string // "" outside of a migration
	Peer string // the host at the other end
}

// Attempt is the guest start that created a hold. The hold ends if no QEMU process results from it.
type Attempt struct {
	LibvirtdPID    int    // the hook's caller
	LibvirtdStart  uint64 // start time in clock ticks since boot
	AnsweredMillis int64  // uptime when the last call of this start was answered; 0 while it runs
	Seen           bool   // its QEMU has been seen
}

// Wanted is the lock mode the hold wants now.
func (h Hold) Wanted() LockMode {
	switch h.Phase {
	case PhaseEnding:
		return ModeOff
	case PhaseLent, PhaseIncoming:
		return ModeSH
	}
	return h.Mode
}

// Subject names the hold's owner in messages: "guest vm1", "an operator" or "command KEY".
func (h Hold) Subject() string {
	switch h.Owner {
	case OwnerOperator:
		return "an operator"
	case OwnerRetained:
		return "nobody"
	}
	if key, _, ok := CommandOf(h.Owner); ok {
		return "command " + key
	}
	if p, ok := ProcessOf(h.Owner); ok {
		return p.String()
	}
	return "guest " + h.Guest
}

// Actual is the observed local state of a volume: the lock lvmlockd holds and whether
// the device-mapper device is there.
type Actual struct {
	Lock LockMode
	// Orphan is set when the lease is held by a lvmlockd that no longer runs.
	Orphan bool
	Active bool // device-mapper device present
	Open   bool // and open
}

// String is the one state an administrator sees.
func (a Actual) String() string {
	switch {
	case a.Orphan && a.Active:
		return "orphaned lock, active"
	case a.Orphan:
		return "orphaned lock"
	case a.Active && a.Lock == ModeOff:
		return "dm without lock"
	case !a.Active && a.Lock != ModeOff:
		return "lock without dm"
	}
	return string(a.Lock)
}

// Is reports whether the volume is exactly as a wanted mode requires: lock in that mode
// and active, or neither.
func (a Actual) Is(want LockMode) bool {
	return !a.Orphan && a.Lock == want && a.Active == (want != ModeOff)
}

// Holder is a host that holds a volume's lease.
type Holder struct {
	HostID int
	Host   string // sanlock's our_host_name, or "" where none was set
	Twin   bool   // another host of the lockspace has the same name
	Mode   LockMode
	Gen    int64     // sanlock generation under which the lease was taken
	State  HostState // of that host now
	FreeIn int       // seconds until sanlock frees a failed host's lease; 0 if live or not known
	Self   bool      // this host
	// Converting: the lease names this host as owner and as shared holder, so that it is
	// taking the lock exclusively at this moment, or failing to.
	Converting bool
}

// Label is the holder's name in messages. A duplicate name gets the host ID appended, so that it matches no peer.
func (h Holder) Label() string {
	switch {
	case h.Host == "":
		return fmt.Sprintf("host_id %d", h.HostID)
	case h.Twin:
		return fmt.Sprintf("%s (host_id %d)", h.Host, h.HostID)
	}
	return h.Host
}

// Text describes how, by whom and until when a volume is held, as in "exclusively by kvm-a".
func (h Holder) Text(now time.Time) string {
	mode := "exclusively"
	if h.Mode == ModeSH {
		mode = "shared"
	}
	text := fmt.Sprintf("%s by %s", mode, h.Label())
	switch h.State {
	case HostLive:
		return text
	case HostUnknown:
		return text + ", a host whose state sanlock has not determined yet: try again in a minute"
	case HostFail, HostDead:
	}
	text += fmt.Sprintf(", a host that is not renewing its leases (sanlock: %s)", h.State)
	if h.FreeIn > 0 {
		in := time.Duration(h.FreeIn) * time.Second
		text += fmt.Sprintf("; sanlock frees it in about %s, at %s: try again then", in, now.Add(in).Format("15:04:05"))
	}
	return text
}

// HostState is sanlock's view of another host.
type HostState string

// Host states, from `sanlock client gets -h 1`.
const (
	HostLive    HostState = "live"
	HostFail    HostState = "fail" // its lease was not renewed in time
	HostDead    HostState = "dead"
	HostUnknown HostState = "unknown" // not observed for long enough
)

// VG returns the name of the volume group of the held volume.
func (h Hold) VG() string {
	vg, _, _ := strings.Cut(h.Name, "/")
	return vg
}

// Target returns what the hold records of its volume: identity, names and lock.
func (h Hold) Target() Volume {
	vg, lv, _ := strings.Cut(h.Name, "/")
	return Volume{ID: h.Volume, VG: vg, LV: lv, LockLV: h.LockLV}
}

// Names returns the "vg/lv" name of each volume.
func Names(vols []Volume) []string {
	all := make([]string, 0, len(vols))
	for _, v := range vols {
		all = append(all, v.Name())
	}
	return all
}

// Lock types of lvmlockd.
const (
	LockSanlock = "sanlock"
	LockDLM     = "dlm"
)

// HasLock reports whether lvmlockd has a lock for the volume.
func (v Volume) HasLock() bool { return v.LeaseOffset >= 0 }

// ShareLockOf records that the lock of another volume, such as a thin pool, protects this one.
func (v *Volume) ShareLockOf(other Volume) { v.LockLV, v.LeaseOffset = other.ID.LV, other.LeaseOffset }

// Format returns the tagged format, or "".
func (v Volume) Format() string {
	format, _ := v.HasTagOf(TagFormat)
	return format
}
