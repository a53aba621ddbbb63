package api

import (
	"strings"
	"time"
)

// Routes for scheduled backups.
const (
	RouteBackupPolicies = "/v1/backup/policies" // GET -> []BackupPolicy
	RouteBackupStatus   = "/v1/backup/status"   // GET ?guest=NAME&proof=BOOL&require=TERMS -> []BackupStatus
)

// Command types for scheduled backups.
const (
	KindBackupPolicySet    = "backup.policy-set"    // BackupPolicySetArgs -> BackupPolicy
	KindBackupPolicyDelete = "backup.policy-delete" // BackupPolicyDeleteArgs -> BackupPolicy
	KindBackupPolicyRun    = "backup.policy-run"    // BackupPolicyRunArgs -> BackupPolicyRunResult
	KindBackupExclude      = "backup.exclude"       // BackupExcludeArgs -> BackupExcludeResult
)

// Never is a schedule without any run.
const Never = "never"

// BackupPolicy backs up guests on a schedule.
type BackupPolicy struct {
	Name     string   `json:"name"`
	Guests   []string `json:"guests"`             // names and shell patterns
	Tags     []string `json:"tags,omitempty"`     // it also selects the guests that have any of these
	AllTags  bool     `json:"all_tags,omitempty"` // a guest needs all of the tags instead
	Except   []string `json:"except,omitempty"`   // names and shell patterns
	Dir      string   `json:"dir"`                // absolute path of the backup directory on every host
	Mount    string   `json:"mount,omitempty"`    // mount point that the directory must be on
	Schedule string   `json:"schedule"`           // a calendar event as in systemd.time(7), or "never"
	Verify   string   `json:"verify"`             // likewise, for the verification of all backups
	TimeZone string   `json:"time_zone"`          // of the schedules and the retention periods
	Retention
	Parallel  int       `json:"parallel"`            // a run waits while its host has this many runs of any policy
	Since     time.Time `json:"since"`               // when the schedules or the selection of guests last changed
	Test      string    `json:"test,omitempty"`      // the schedule on which the latest backups are booted
	Bandwidth int64     `json:"bandwidth,omitempty"` // MiB/s to and from the directory; 0 for no limit
	Created   time.Time `json:"created,omitzero"`    // it prunes no earlier backup
	Compress  bool      `json:"compress,omitempty"`
	// KeepDeleted is the time in seconds for which it keeps its backups of a deleted guest. Without one, they stay.
	KeepDeleted int64 `json:"keep_deleted,omitempty"`
	// OperatorBackups is the number of backups that operators may take of a guest between two of the policy's own. A prune of the
	// policy keeps that many of the latest.
	OperatorBackups int `json:"operator_backups,omitempty"`
	PolicyCopy
	// Resume is set while a policy is suspended after cluster.restore.
	Resume *Schedules `json:"resume,omitempty"`
}

// TagSelection says in words which guests the tags of a policy select, or is empty if it has none.
func (p BackupPolicy) TagSelection() string {
	tags := strings.Join(p.Tags, ", ")
	switch {
	case len(p.Tags) == 0:
		return ""
	case len(p.Tags) == 1:
		return "tag " + tags
	case p.AllTags:
		return "all of the tags " + tags
	}
	return "any of the tags " + tags
}

// PolicyCopy are the settings of a policy for its off-site copy.
type PolicyCopy struct {
	CopyTo        string    `json:"copy_to,omitempty"`        // a remote as for backup.copy
	CopyBandwidth int64     `json:"copy_bandwidth,omitempty"` // MiB/s for each upload; by default the policy's bandwidth
	ChainDays     int       `json:"chain_days,omitempty"`     // the age at which a remote chain ends; 30 by default
	CopySince     time.Time `json:"copy_since,omitzero"`      // when the remote was set
	// CopyPrivate means that the remote was a path or encrypted at that time. Uploads fail while it is neither.
	CopyPrivate bool `json:"copy_private,omitempty"`
	// TestRemote is the schedule on which the latest backups in the remote are booted. It is absent for never.
	TestRemote string `json:"test_remote,omitempty"`
}

// Schedules are the calendar events of a policy.
type Schedules struct {
	Schedule string `json:"schedule"`
	Verify   string `json:"verify"`
	Test     string `json:"test,omitempty"`
}

// NoBackupPolicy is the error for a policy that does not exist.
func NoBackupPolicy(name string) error {
	return Errorf(KindNotFound, "backup policy %q does not exist; see 'virtlvm backup policy list'", name)
}

// BackupPolicySetArgs creates a policy, or changes the given settings of one. It requires root.
type BackupPolicySetArgs struct {
	Name          string    `json:"name"`
	Guests        []string  `json:"guests,omitempty"`         // names and shell patterns; all guests by default
	Tags          []string  `json:"tags,omitempty"`           // guests and tags together replace the selection
	AllTags       bool      `json:"all_tags,omitempty"`       // with tags: a guest needs all of them, instead of any
	Except        *[]string `json:"except,omitempty"`         // names and shell patterns
	Dir           string    `json:"dir,omitempty"`            // required for a new policy
	Schedule      string    `json:"schedule,omitempty"`       // "daily" by default
	Verify        string    `json:"verify,omitempty"`         // "monthly" by default
	TimeZone      string    `json:"time_zone,omitempty"`      // by default, that of the host
	Last          *int      `json:"keep_last,omitempty"`      // as for backup.prune; without any rule, all backups are kept
	Daily         *int      `json:"keep_daily,omitempty"`     // number of days
	Weekly        *int      `json:"keep_weekly,omitempty"`    // number of weeks
	Monthly       *int      `json:"keep_monthly,omitempty"`   // number of months
	Yearly        *int      `json:"keep_yearly,omitempty"`    // number of years
	Parallel      *int      `json:"parallel,omitempty"`       // 2 by default
	Test          string    `json:"test,omitempty"`           // "never" by default
	Bandwidth     *int64    `json:"bandwidth,omitempty"`      // MiB/s for each run; 0 for no limit
	CopyTo        *string   `json:"copy_to,omitempty"`        // a remote as for backup.copy; empty to end the copies
	CopyBandwidth *int64    `json:"copy_bandwidth,omitempty"` // MiB/s for each upload; 0 for the policy's bandwidth
	ChainDays     *int      `json:"chain_days,omitempty"`     // the age at which a remote chain ends; 30 by default
	Unencrypted   bool      `json:"unencrypted,omitempty"`    // allow a copy_to that is neither a path nor encrypted
	Resume        bool      `json:"resume,omitempty"`         // give a restored policy its schedules back
	Compress      *bool     `json:"compress,omitempty"`       // for a new policy, true by default if all hosts support it
	KeepDeleted   *int64    `json:"keep_deleted,omitempty"`   // seconds, at least a day; 0, the default, is unlimited

	TestRemote      string `json:"test_remote,omitempty"`      // when the backups in the remote are booted; "never" by default
	OperatorBackups *int   `json:"operator_backups,omitempty"` // that operators may take between two scheduled ones; 0 by default
}

// BackupPolicyRunArgs makes a policy due at once. The command ends when that is stored. It requires root.
type BackupPolicyRunArgs struct {
	Name   string   `json:"name"`
	Guests []string `json:"guests,omitempty"` // names; all of the policy by default
}

// BackupPolicyRunResult is the result of backup.policy-run. A guest's run has ended when its BackupStatus has no request any more.
type BackupPolicyRunResult struct {
	Name      string    `json:"name"`
	Requested time.Time `json:"requested"`
	Guests    []string  `json:"guests"`
	// Unavailable lists those of the guests that are backed up only when their host is back.
	Unavailable []string `json:"unavailable,omitempty"`
}

// BackupPolicyDeleteArgs deletes a policy, but not its backups. It requires root.
type BackupPolicyDeleteArgs struct {
	Name string `json:"name"`
}

// BackupExcludeArgs leaves disks of a guest out of all its future backups.
type BackupExcludeArgs struct {
	Guest string   `json:"guest"`
	Disks []string `json:"disks"`          // targets, such as "vdb"
	Undo  bool     `json:"undo,omitempty"` // include the disks again
}

// BackupExcludeResult is the result of backup.exclude.
type BackupExcludeResult struct {
	Guest    string   `json:"guest"`
	Excluded []string `json:"excluded,omitempty"` // all disks that are left out now
}

// States of a BackupStatus.
const (
	BackupNoPolicy  = "no policy"
	BackupPending   = "pending"
	BackupOK        = "ok"
	BackupDue       = "due"
	BackupOverdue   = "overdue"
	BackupFailed    = "failed"
	BackupSuspended = "suspended"
)

// BackupStatus is the state of a guest under one policy, or of a guest without any.
type BackupStatus struct {
	Guest  string `json:"guest"`
	UUID   string `json:"uuid"`
	Policy string `json:"policy,omitempty"`
	Dir    string `json:"dir,omitempty"`
	// One of "no policy", "pending", "ok", "due", "overdue", "failed", "suspended".
	State        string    `json:"state"`
	Overdue      bool      `json:"overdue,omitempty"` // also set if the state is "failed"
	LastSuccess  time.Time `json:"last_success,omitzero"`
	LastVerified time.Time `json:"last_verified,omitzero"`
	NextRun      time.Time `json:"next_run,omitzero"`  // in the past while a backup is waiting or running
	Problem      string    `json:"problem,omitempty"`  // why the state is "failed" or "overdue"
	Excluded     []string  `json:"excluded,omitempty"` // targets of the disks that are left out
	// Omitted lists the other disks that the last backup lacks, such as shareable ones.
	Omitted []OmittedDisk     `json:"omitted,omitempty"`
	Copy    *BackupCopyStatus `json:"copy,omitempty"` // absent unless the policy has a remote
	// LastTested is the time of the last backup.test that did not fail, and LastBooted that of the last confirmed one.
	LastTested time.Time `json:"last_tested,omitzero"`
	LastBooted time.Time `json:"last_booted,omitzero"`
	// Requested is set while a run outside of the schedule is waiting or in progress.
	Requested time.Time `json:"requested,omitzero"`
	// Proof is present if the query asks for it. All entries of a guest have the same.
	Proof *BackupProof `json:"proof,omitempty"`
}
