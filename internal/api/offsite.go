package api

import "time"

// Routes for the rclone configuration, which all hosts share.
const (
	RouteBackupRemotes    = "/v1/backup/remotes"     // GET -> []BackupRemote
	RouteBackupRemotesSet = "/v1/backup/remotes/set" // POST BackupRemotesRequest -> Replication
)

// Command types for off-site copies.
const (
	KindBackupCopy         = "backup.copy"          // BackupCopyArgs -> BackupCopyResult
	KindBackupRemoteAccept = "backup.remote-accept" // BackupRemoteAcceptArgs -> BackupRemoteAcceptResult
	KindClusterRestore     = "cluster.restore"      // ClusterRestoreArgs -> ClusterRestoreResult
)

// DefaultChainDays is the age at which a remote chain ends, unless its policy has another.
const DefaultChainDays = 30

// BackupRemote is a remote in the rclone configuration, without its secrets.
type BackupRemote struct {
	Name      string `json:"name"`
	Type      string `json:"type"` // rclone's backend, such as "s3" or "crypt"
	Encrypted bool   `json:"encrypted"`
}

// BackupRemotesRequest replaces the rclone configuration on all hosts. It requires root.
type BackupRemotesRequest struct {
	Config string `json:"config"` // the content of an unencrypted rclone.conf; empty to delete it
}

// BackupRemoteAcceptArgs lets the cluster write to the remote that this host sees at a path. It requires root.
type BackupRemoteAcceptArgs struct {
	Remote   string `json:"remote"`              // as for backup.copy
	TakeOver bool   `json:"take_over,omitempty"` // also continue and expire the chains that other clusters have of its guests
	Undo     bool   `json:"undo,omitempty"`      // forget the remotes at a path that no policy uses
}

// BackupRemoteAcceptResult is the result of backup.remote-accept.
type BackupRemoteAcceptResult struct {
	Remote    string `json:"remote"`
	TakenOver int    `json:"taken_over,omitempty"` // number of chains
}

// FromRemote selects an off-site copy in place of a backup directory. It requires root.
type FromRemote struct {
	Remote string `json:"remote,omitempty"` // "NAME:PATH" in the rclone configuration, or an absolute path
}

// BackupCopyArgs uploads the backups of a guest that a remote lacks. It requires root.
type BackupCopyArgs struct {
	Guest     string `json:"guest"`
	Dir       string `json:"dir,omitempty"`       // absolute path; by default that of the policy, or the only one with its backups
	Remote    string `json:"remote"`              // "NAME:PATH" in the rclone configuration, or an absolute path
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s to the remote; 0 for no limit
	NewChain  bool   `json:"new_chain,omitempty"` // upload the next backup in full
	// Unencrypted allows a remote that is neither a path nor encrypted. That of one of the guest's policies does not need it.
	Unencrypted bool `json:"unencrypted,omitempty"`
}

// BackupCopyResult is the result of backup.copy.
type BackupCopyResult struct {
	Copied  []string `json:"copied,omitempty"`  // IDs of the backups that were uploaded
	Latest  string   `json:"latest"`            // ID of the latest backup, which the remote now has
	Bytes   int64    `json:"bytes"`             // uploaded
	Expired int      `json:"expired,omitempty"` // number of chains that were removed
	Notes   []string `json:"notes,omitempty"`   // why a chain has begun or remains
	Damage  string   `json:"damage,omitempty"`  // a file that the remote has lost or damaged
}

// States of a BackupCopyStatus.
const (
	CopyPending = "pending"
	CopyOK      = "ok"
	CopyDue     = "due"
	CopyBehind  = "behind"
	CopyFailed  = "failed"
)

// BackupCopyStatus is the state of a guest's off-site copy.
type BackupCopyStatus struct {
	Remote string `json:"remote"`
	State  string `json:"state"` // one of "pending", "ok", "due", "behind", "failed"
	// Latest is the time of the policy's latest backup that the remote has.
	Latest time.Time `json:"latest,omitzero"`
	// Waiting is the time since which a backup has been waiting for its upload.
	Waiting      time.Time `json:"waiting,omitzero"`
	Behind       bool      `json:"behind,omitempty"` // the state is "behind"
	LastVerified time.Time `json:"last_verified,omitzero"`
	Problem      string    `json:"problem,omitempty"` // why the state is "failed" or "behind"
}

// ClusterRestoreArgs restores all guests that the cluster lacks, with their settings and the backup policies. It requires root.
type ClusterRestoreArgs struct {
	From string    `json:"from"`           // a backup directory, or a remote as for backup.copy
	AsOf time.Time `json:"as_of,omitzero"` // ignore later backups
	// Cluster is the ID of the cluster whose uploads are restored. It is required if several have uploaded a guest, as after a drill.
	Cluster string `json:"cluster,omitempty"`
	// Guests and Except are names and shell patterns; by default all guests are restored.
	Guests []string `json:"guests,omitempty"`
	Except []string `json:"except,omitempty"`
	RestoreMaps
	ToVG      string `json:"to_vg,omitempty"`     // for the volume groups that are not in the map
	Start     bool   `json:"start,omitempty"`     // start the guests that were running
	Parallel  int    `json:"parallel,omitempty"`  // restores at a time on each host; 4 by default
	Bandwidth int64  `json:"bandwidth,omitempty"` // MiB/s for each restore; 0 for no limit
}

// RestoreMaps replace the names in a backup with those of this cluster.
type RestoreMaps struct {
	// Networks maps networks and bridges to a network as in `guest.set`, or to "none".
	Networks map[string]string `json:"networks,omitempty"`
	VGs      map[string]string `json:"vgs,omitempty"`
}

// ClusterRestoreResult is the result of cluster.restore, which fails unless all selected guests exist afterwards.
type ClusterRestoreResult struct {
	Restored []string `json:"restored,omitempty"` // guests
	Existing []string `json:"existing,omitempty"` // guests that the cluster already had
	Started  []string `json:"started,omitempty"`  // guests
	Policies []string `json:"policies,omitempty"` // that were added, suspended
	Grants   []Grant  `json:"grants,omitempty"`   // that were added
	Networks []string `json:"networks,omitempty"` // that were defined on the hosts that lacked them
	Filters  []string `json:"filters,omitempty"`  // likewise for network filters
	// Guests accounts for every guest that the backups know of, also if the command fails.
	Guests []GuestAccount `json:"guests,omitempty"`
}

// States of a GuestAccount.
const (
	AccountRestored = "restored"
	AccountPresent  = "present"
	AccountMissing  = "missing"
	AccountDeleted  = "deleted"
	AccountSkipped  = "skipped"
)

// GuestAccount tells what cluster.restore has done about a guest.
type GuestAccount struct {
	Guest  string    `json:"guest"` // its UUID if no backup has its name
	UUID   string    `json:"uuid,omitempty"`
	State  string    `json:"state"`            // one of "restored", "present", "missing", "deleted", "skipped"
	Backup string    `json:"backup,omitempty"` // ID of the backup from which it was restored, now or earlier
	Time   time.Time `json:"time,omitzero"`    // of the data in that backup
	Reason string    `json:"reason,omitempty"` // why it was not restored
}
