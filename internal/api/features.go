package api

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// OldestPeer is the earliest release with which this one works in a cluster.
const OldestPeer = "0.5.0"

// Features are the names under which a daemon lists what it can do. A released name never changes its meaning.
const (
	FeatureThin          = "thin-volumes"      // also storage migration, and the transfer of NVRAM and TPM state
	FeatureRegistry      = "registered-guests" // records, placement and automatic restart
	FeaturePolicies      = "backup-policies"
	FeatureLifecycle     = "guest-lifecycle"  // guest create, rename and delete
	FeatureRecovery      = "command-recovery" // a start finishes the command of a failed host
	FeatureNames         = "unique-names"
	FeaturePersistent    = "persistent-attach"
	FeatureWarnings      = "warnings"
	FeatureBackupTests   = "backup-tests"          // also bandwidth limits, and policies that prune only their own backups
	FeatureConvergence   = "migration-convergence" // also the migration network and TLS
	FeatureSettings      = "guest-settings"        // guest set, reboot and console, VLANs and delete protection
	FeatureNotifications = "notifications"         // also alarm keys and silences
	FeatureBuses         = "disk-buses"            // guest attach --bus
	FeatureSelftest      = "selftest"              // also the test of migration ports, and reports of QEMU crashes
	FeatureAlarmCauses   = "alarm-causes"          // also alarms about guests, links and checks, and the formats of chat services
	FeatureFailover      = "failover"              // after a lost network, a panic and a shutdown; also host drain --restart
	FeatureOffsite       = "off-site-copies"       // also cluster restore, the placement of backup tests, and guest set --freeze
	FeatureTags          = "tags"                  // also the audit log
	FeatureSavedMemory   = "saved-memory"          // saves mark volumes, and writers void the marks
	FeatureGate          = "gate"                  // the destination of a migration announces its takeover
	FeatureComparisons   = "backup-comparisons"
	FeatureDisks         = "disk-identities"    // also changes of a cloud-init seed, and guest import --tag
	FeatureStorageFaults = "storage-faults"     // copies of VG metadata, and hosts that miss a LUN
	FeatureRetraction    = "retraction"         // the destination of a failed migration retracts its takeover
	FeatureCompression   = "compressed-backups" // also backup policy run, single files, and the undoing of a restore
	FeatureEveryday      = "everyday-commands"  // volume prune, new disks, clones of snapshots, options of revert and restore
	FeatureSafeDefaults  = "safe-defaults"      // the peer calls and arguments that are newer than 0.5.0
)

// Features returns those of this release, oldest first.
func Features() []string {
	return []string{
		FeatureThin, FeatureRegistry, FeaturePolicies, FeatureLifecycle, FeatureRecovery, FeatureNames, FeaturePersistent, FeatureWarnings,
		FeatureBackupTests, FeatureConvergence, FeatureSettings, FeatureNotifications, FeatureBuses, FeatureSelftest, FeatureAlarmCauses,
		FeatureFailover, FeatureOffsite, FeatureTags, FeatureSavedMemory, FeatureGate, FeatureComparisons, FeatureDisks,
		FeatureStorageFaults, FeatureRetraction, FeatureCompression, FeatureEveryday, FeatureSafeDefaults,
	}
}

// Has reports whether a daemon has a feature. It derives those of the releases that list none.
func (v Version) Has(feature string) bool {
	switch {
	case v.Features != nil:
		return slices.Contains(v.Features, feature)
	case feature == FeatureThin, feature == FeatureRegistry:
		return v.Extends
	case feature == FeaturePolicies, feature == FeatureLifecycle:
		return v.Extends && !strings.Contains(v.Version+v.Commit, "5282abb")
	}
	return false
}

// Lacks returns the features of this release that a daemon does not have.
func (v Version) Lacks() []string { return slices.DeleteFunc(Features(), v.Has) }

// Require returns an error if a host cannot be asked, or lacks a feature.
func Require(ctx context.Context, via Caller, host, feature string) error {
	hello, err := CallHello.Do(ctx, via, host, None{})
	if err != nil || hello.Version.Has(feature) {
		return err
	}
	return lacks(host, feature)
}

// Outdated reports whether an error of Require or of a PeerCall means that the host lacks the feature.
func Outdated(err error) bool { return errors.Is(err, outdatedError{}) }

type outdatedError struct{}

func (outdatedError) Error() string { return "the host lacks a feature" }
func (outdatedError) Answered()     {}

func lacks(host, feature string) error {
	return WrapError(KindUnsupported, "virtlvm on "+host+" is too old: it lacks the feature "+feature+"; upgrade it", outdatedError{})
}
