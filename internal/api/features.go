package api

import (
	"slices"
	"strings"
)

// Features are the names under which a daemon lists what it can do. A released name never changes its meaning.
const (
	FeatureThin          = "thin-volumes"      // it extends them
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
)

// Features returns those of this release, oldest first.
func Features() []string {
	return []string{
		FeatureThin, FeatureRegistry, FeaturePolicies, FeatureLifecycle, FeatureRecovery, FeatureNames, FeaturePersistent, FeatureWarnings,
		FeatureBackupTests, FeatureConvergence, FeatureSettings, FeatureNotifications, FeatureBuses,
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

// Outdated reports whether a peer has failed a call of a PeerRoute because its release predates that route.
func Outdated(err error) bool { return KindOf(err) == KindNotFound }
