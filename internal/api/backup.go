package api

import (
	"strings"
	"time"
)

// Command types for backup directories.
const (
	KindBackupCreate  = "backup.create"  // BackupCreateArgs -> Backup
	KindBackupList    = "backup.list"    // BackupListArgs -> BackupList
	KindBackupVerify  = "backup.verify"  // BackupVerifyArgs -> BackupVerifyResult
	KindBackupRestore = "backup.restore" // BackupRestoreArgs -> BackupRestoreResult
	KindBackupPrune   = "backup.prune"   // BackupPruneArgs -> BackupPruneResult
	KindBackupDelete  = "backup.delete"  // BackupDeleteArgs -> BackupPruneResult
	KindBackupTest    = "backup.test"    // BackupTestArgs -> BackupTestResult
)

// Types of backups.
const (
	BackupFull        = "full"
	BackupIncremental = "incremental"
)

// BackupCreateArgs backs up a guest's disks, definition, NVRAM and TPM state.
type BackupCreateArgs struct {
	Guest string `json:"guest"`
	// Dir is the absolute path of the backup directory on the guest's host. By default, it is that of the guest's policies, or else
	// the one with its backups, or else the only known one.
	Dir  string `json:"dir,omitempty"`
	Full bool   `json:"full,omitempty"` // start a new chain
	// Compare compares each whole disk with the previous backup, stores what its dirty bitmap has missed, and then raises an alarm.
	Compare bool `json:"compare,omitempty"`
	// Compress writes zstd clusters, except for encrypted disks.
	Compress bool `json:"compress,omitempty"`
	// ExcludeDisks lists the targets of disks to leave out, in addition to those of backup.exclude.
	ExcludeDisks []string `json:"exclude_disks,omitempty"`
	// Scheduled is set by a backup policy.
	Scheduled *ScheduledBackup `json:"scheduled,omitempty"`
	Bandwidth int64            `json:"bandwidth,omitempty"` // MiB/s to and from the directory; 0 for no limit
}

// ScheduledBackup identifies a run of a policy. If the directory has its backup already, that is the result.
type ScheduledBackup struct {
	Policy string    `json:"policy"`
	Due    time.Time `json:"due"`
	UUID   string    `json:"uuid"`            // of the guest
	Mount  string    `json:"mount,omitempty"` // mount point that the directory must be on
}

// Backup describes one backup of a guest.
type Backup struct {
	ID      string       `json:"id"`
	Guest   string       `json:"guest"`          // its name at that time
	UUID    string       `json:"uuid,omitempty"` // of the guest
	Created time.Time    `json:"created,omitzero"`
	Host    string       `json:"host,omitempty"`
	Type    string       `json:"type,omitempty"` // incremental if any disk is, one of "full", "incremental"
	Size    int64        `json:"size"`           // bytes in its own images
	Disks   []BackupDisk `json:"disks,omitempty"`
	Problem string       `json:"problem,omitempty"` // why it cannot be restored
	Policy  string       `json:"policy,omitempty"`  // that created it
	// Excluded lists the targets of the disks that were left out on request.
	Excluded []string `json:"excluded,omitempty"`
	// Omitted lists all disks of the guest that it lacks, including those.
	Omitted  []OmittedDisk `json:"omitted,omitempty"`
	Running  bool          `json:"running,omitempty"` // the guest was running
	Verified time.Time     `json:"verified,omitzero"` // when backup.verify last found it intact; absent with a problem
	Test     *BootTest     `json:"test,omitempty"`    // the result of its last backup.test
	// RetiredSize is the number of bytes in the images of pruned backups that it still depends on.
	RetiredSize int64  `json:"retired_size,omitempty"`
	Dir         string `json:"dir,omitempty"` // the backup directory, in a listing of directories
	// OperatorPolicy is set if an operator has taken it, and names the policy that has allowed that.
	OperatorPolicy string `json:"operator_policy,omitempty"`
	// GuestDeleted is when its guest was deleted. It is absent for a guest that is only missing.
	GuestDeleted time.Time `json:"guest_deleted,omitzero"`
	// Expires is when its policy stops keeping it because of that. In a remote, it stays until its whole chain has expired.
	Expires time.Time `json:"expires,omitzero"`
}

// Reasons of an OmittedDisk.
const (
	OmittedExcluded  = "excluded"
	OmittedShareable = "shareable"
	OmittedReadOnly  = "read-only"
	OmittedTransient = "transient"
	OmittedLUN       = "passthrough LUN"
)

// OmittedDisk is a disk of a guest that a backup does not contain.
type OmittedDisk struct {
	Target string `json:"target"`
	Reason string `json:"reason"` // one of "excluded", "shareable", "read-only", "transient", "passthrough LUN"
}

func (d OmittedDisk) String() string { return d.Target + " (" + d.Reason + ")" }

// ListOmitted describes disks in one line.
func ListOmitted(disks []OmittedDisk) string {
	var all []string
	for _, d := range disks {
		all = append(all, d.String())
	}
	return strings.Join(all, ", ")
}

// Results of a BootTest.
const (
	TestBooted      = "booted"
	TestUnconfirmed = "unconfirmed"
	TestFailed      = "failed"
)

// BootTest is what a backup.test has found.
type BootTest struct {
	Time   time.Time `json:"time"`
	Result string    `json:"result"` // one of "booted", "unconfirmed", "failed"
}

// BackupDisk is the image of one disk in a backup.
type BackupDisk struct {
	Target      string `json:"target"`           // "vda"
	File        string `json:"file"`             // absolute path of the qcow2 image
	Size        int64  `json:"size"`             // of the file, in bytes
	VirtualSize int64  `json:"virtual_size"`     // bytes
	Parent      string `json:"parent,omitempty"` // ID of the backup that an increment depends on
	Reason      string `json:"reason,omitempty"` // why the image is full
	Encrypted   bool   `json:"encrypted,omitempty"`
	Compressed  bool   `json:"compressed,omitempty"`
	Compared    bool   `json:"compared,omitempty"` // the whole disk was compared with the parent
	Missed      int64  `json:"missed,omitempty"`   // bytes that differed although the dirty bitmap did not mark them
}

// BackupListArgs lists backups without reading their images.
type BackupListArgs struct {
	Guest string `json:"guest,omitempty"` // all guests by default
	Dir   string `json:"dir"`             // absolute path of the backup directory; if empty, all known ones or the remote
	FromRemote
}

// BackupList is the result of backup.list.
type BackupList struct {
	Backups []Backup `json:"backups"` // by guest, oldest first
	// Directories has the space of each directory with any of them.
	Directories []DirectorySpace `json:"directories,omitempty"`
}

// BackupVerifyArgs compares the files of backups with their checksums.
type BackupVerifyArgs struct {
	Guest     string `json:"guest,omitempty"`     // all guests by default
	Dir       string `json:"dir"`                 // absolute path of the backup directory; if empty, all known ones or the remote
	Backup    string `json:"backup,omitempty"`    // ID or date; all backups by default
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s to and from the directory; 0 for no limit
	FromRemote
}

// BackupVerifyResult is the result of backup.verify, which fails if a backup is damaged.
type BackupVerifyResult struct {
	Verified int `json:"verified"` // number of backups
}

// BackupRestoreArgs restores a backup to new volumes and defines the guest with them. It requires root.
type BackupRestoreArgs struct {
	Guest  string `json:"guest"`            // the guest that was backed up
	Dir    string `json:"dir"`              // absolute path of the backup directory; if empty, a known one or the remote
	Backup string `json:"backup,omitempty"` // ID or date; the latest by default
	Name   string `json:"name,omitempty"`   // name of a new guest; by default the original guest is restored
	ToVG   string `json:"to_vg,omitempty"`  // volume group of the new volumes; by default where the guest is now
	Thin   bool   `json:"thin,omitempty"`   // create thin volumes; by default each is allocated like its original
	Thick  bool   `json:"thick,omitempty"`  // create fully allocated volumes
	// Start starts the guest from the backup, on thin overlays. The data is copied while the guest runs.
	Start bool `json:"start,omitempty"`
	// Disk is the target of one disk to restore to a new volume. No guest is changed or defined.
	Disk      string `json:"disk,omitempty"`
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s to and from the directory; 0 for no limit
	// Network replaces the networks of all interfaces; "none" removes the interfaces.
	Network string `json:"network,omitempty"`
	// AllowDamaged restores all that is readable of a backup. The warnings list the rest.
	AllowDamaged bool `json:"allow_damaged,omitempty"`
	// OnlyIfLost refuses to replace a guest that exists, unless it has lost a disk.
	OnlyIfLost bool `json:"only_if_lost,omitempty"`
	// KeepDisks defines a guest that no live host has on its surviving volumes. Only a disk without any is restored.
	KeepDisks bool `json:"keep_disks,omitempty"`
	FromRemote
	RestoreMaps
	Addressing
}

// BackupRestoreResult is the result of backup.restore.
type BackupRestoreResult struct {
	Guest  string       `json:"guest"`
	UUID   string       `json:"uuid"`
	Host   string       `json:"host"`   // host on which the guest is defined
	Backup string       `json:"backup"` // ID
	Disks  []ClonedDisk `json:"disks,omitempty"`
	// Replaced lists the guest's previous volumes, which are kept.
	Replaced []string `json:"replaced,omitempty"`
	// Kept has the surviving volumes that the guest uses with their present data, by target.
	Kept map[string]string `json:"kept,omitempty"`
	// Excluded lists the targets of the disks that the backup does not contain.
	Excluded []string `json:"excluded,omitempty"`
	// Registered is set if every host defines the guest. Otherwise a warning says why a new guest is not registered.
	Registered bool `json:"registered,omitempty"`
	// NotInherited names, in words, the tags and settings of the original that a copy does not get.
	NotInherited []string `json:"not_inherited,omitempty"`
}

// BackupPruneArgs removes the old backups of a guest.
type BackupPruneArgs struct {
	Guest   string `json:"guest"`
	Dir     string `json:"dir,omitempty"`      // absolute path; by default that of the policy, or the only one with backups of the guest
	Keep    int    `json:"keep,omitempty"`     // the same as keep_last
	NoMerge bool   `json:"no_merge,omitempty"` // keep the backups that those depend on, instead of merging them
	Retention
	// TimeZone, such as "Europe/Berlin", is where days begin; by default that of the host.
	TimeZone  string `json:"time_zone,omitempty"`
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s to and from the directory; 0 for no limit
	// Policy restricts the command to the backups that a policy with this name has created.
	Policy string `json:"policy,omitempty"`
	// Since further restricts it to the runs of that policy from this time on.
	Since time.Time `json:"since,omitzero"`
}

// KeepUnlimited is a count of a Retention that keeps a backup of every period.
const KeepUnlimited = -1

// Retention keeps a backup if any rule does. A count of -1 is unlimited.
type Retention struct {
	Last    int `json:"keep_last,omitempty"`    // number of latest backups
	Daily   int `json:"keep_daily,omitempty"`   // number of days with backups, of which the latest is kept
	Weekly  int `json:"keep_weekly,omitempty"`  // likewise for ISO weeks
	Monthly int `json:"keep_monthly,omitempty"` // likewise for months
	Yearly  int `json:"keep_yearly,omitempty"`  // likewise for years
}

// PlannedBackup is what backup.prune would do with one backup.
type PlannedBackup struct {
	ID      string    `json:"id"`
	Created time.Time `json:"created,omitzero"`
	Keep    bool      `json:"keep"`
	Reason  string    `json:"reason,omitempty"` // why it is kept
	Policy  string    `json:"policy,omitempty"` // that created it
}

// BackupPruneResult is the result of backup.prune and backup.delete.
type BackupPruneResult struct {
	Removed int      `json:"removed"`         // number of backups
	Kept    int      `json:"kept"`            // number of backups
	Freed   int64    `json:"freed"`           // bytes
	Notes   []string `json:"notes,omitempty"` // why more backups were kept than requested
}

// BackupDeleteArgs removes one backup of a guest, or all, or the expired ones. Data that later backups need is merged into them.
type BackupDeleteArgs struct {
	Guest  string `json:"guest"`
	Dir    string `json:"dir,omitempty"`    // absolute path; by default the only known directory with that backup
	Backup string `json:"backup,omitempty"` // ID
	// Dependents also removes the increments that are based on it.
	Dependents bool `json:"dependents,omitempty"`
	// All removes all backups of the guest in the directory, or all its chains in the remote that belong to this cluster.
	All bool `json:"all,omitempty"`
	// Expired removes those that the policies no longer keep of a deleted guest. It needs the UUID, and the directory or the remote.
	Expired bool `json:"expired,omitempty"`
	FromRemote
}

// TestGuestPrefix begins the name of the temporary guest of backup.test.
const TestGuestPrefix = "virtlvm-test-"

// BackupTestArgs boots a backup as a temporary guest without a network. It requires root.
type BackupTestArgs struct {
	Guest  string `json:"guest"`
	Dir    string `json:"dir,omitempty"`    // by default, that of the guest's policy or of this host's manual backups
	Backup string `json:"backup,omitempty"` // ID; the latest by default
	// Timeout is the time for the boot in seconds; by default 600 for a guest that is known to have an agent.
	Timeout int64 `json:"timeout,omitempty"`
	// FromRemote downloads the disks to scratch volumes, and boots those.
	FromRemote
	Bandwidth int64 `json:"bandwidth,omitempty"` // MiB/s from the remote; 0 for no limit
}

// BackupTestResult is the result of backup.test, which fails if an expected guest agent does not connect.
type BackupTestResult struct {
	Guest      string `json:"guest"`
	Backup     string `json:"backup"`               // ID
	Confirmed  bool   `json:"confirmed"`            // the guest agent has connected
	Screenshot string `json:"screenshot,omitempty"` // absolute path; for a remote, only on the executor
}
