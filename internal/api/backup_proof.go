package api

import "time"

// BackupStatusQuery has the parameters of RouteBackupStatus.
type BackupStatusQuery struct {
	Guest string // a name or a UUID; all guests by default
	// Proof adds a BackupProof, for which the hosts read their backup directories. Require implies it.
	Proof bool
	// Require is a list such as "age=26h,encrypted". BackupProof.Unmet has the result.
	Require string
}

// BackupProof is what is known about the backups of a guest, whether a policy or a person has created and checked them.
type BackupProof struct {
	// Latest is the time of the latest backup in a directory that is not known to be damaged.
	Latest time.Time `json:"latest,omitzero"`
	// Verified is the last successful verification, in a directory or a remote. It is absent while a directory has damage.
	Verified time.Time `json:"verified,omitzero"`
	Damage   string    `json:"damage,omitempty"` // of a backup in a directory
	// Test is the last test, in a directory or a remote, or a failed one that no later test has replaced.
	Test *BootTest `json:"test,omitempty"`
	// Booted is the last confirmed boot. It is absent while a test has failed.
	Booted time.Time   `json:"booted,omitzero"`
	Copies []CopyProof `json:"copies,omitempty"` // the intact ones first, and then the latest first
	// LeftOutBy names the policies that except the guest, if no other selects it.
	LeftOutBy []string `json:"left_out_by,omitempty"`
	// Unknown tells which directories or hosts could not be read. They may have further backups.
	Unknown []string `json:"unknown,omitempty"`
	// Unmet describes each part of the query's requirement that the guest is not known to meet.
	Unmet []string `json:"unmet,omitempty"`
}

// Values of CopyProof.Encryption.
const (
	EncryptedByRemote = "remote"
	EncryptedByDisks  = "disks"
	NotEncrypted      = "none"
)

// CopyProof is what the cluster has recorded about the copy of a guest in one remote.
type CopyProof struct {
	Remote string    `json:"remote"`
	Latest time.Time `json:"latest,omitzero"` // of the data in the last uploaded backup
	// Encryption tells what encrypts that backup; one of "remote", "disks", "none". It is absent if that is unknown.
	Encryption string    `json:"encryption,omitempty"`
	Verified   time.Time `json:"verified,omitzero"` // absent after damage, until the next successful verification
	Damage     string    `json:"damage,omitempty"`
	Test       *BootTest `json:"test,omitempty"`
	Booted     time.Time `json:"booted,omitzero"` // the last confirmed boot; absent while a test has failed
}

// IsEncrypted reports whether the copy is known to be encrypted.
func (c CopyProof) IsEncrypted() bool {
	return c.Encryption == EncryptedByRemote || c.Encryption == EncryptedByDisks
}

// HasFailed reports whether there is a test, and its backup did not boot.
func (t *BootTest) HasFailed() bool { return t != nil && t.Result == TestFailed }
