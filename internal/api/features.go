package api

import (
	"cmp"
	"slices"
)

// OldestPeer is the earliest release with which this one works in a cluster.
const OldestPeer = "0.6.0"

// HeaderRelease has the version of a daemon that calls a peer. Releases before OldestPeer omit it.
const HeaderRelease = "Virtlvm-Release"

// Features are the names under which a daemon lists what it can do. A released name never changes its meaning.
const (
	featureOfOldestPeer = "safe-defaults"
	FeatureHostFailures = "host-failures" // the peer calls and arguments that are newer than 0.6.0
)

// Features returns those of this release, oldest first. Release 0.6.0 warns of a peer that lacks any of its names.
func Features() []string {
	return []string{
		"thin-volumes", "registered-guests", "backup-policies", "guest-lifecycle", "command-recovery", "unique-names",
		"persistent-attach", "warnings", "backup-tests", "migration-convergence", "guest-settings", "notifications", "disk-buses",
		"selftest", "alarm-causes", "failover", "off-site-copies", "tags", "saved-memory", "gate", "backup-comparisons",
		"disk-identities", "storage-faults", "retraction", "compressed-backups", "everyday-commands", featureOfOldestPeer,
		FeatureHostFailures,
	}
}

// Has reports whether a daemon has a feature.
func (v Version) Has(feature string) bool { return slices.Contains(v.Features, feature) }

// Lacks returns the features of this release that a daemon does not have.
func (v Version) Lacks() []string { return slices.DeleteFunc(Features(), v.Has) }

// CheckRelease refuses the daemon of a host if its release is earlier than OldestPeer. The error has KindUnreachable, because
// nothing can be learned from that host or sent to it, and Answered is true of it, because the host is up.
func (v Version) CheckRelease(host string) error {
	if v.Has(featureOfOldestPeer) {
		return nil
	}
	refused := &RefusedRelease{Host: host, Version: OneLine(cmp.Or(v.Version, Unknown))}
	return WrapError(KindUnreachable, refused.Error()+"; "+refused.Remedy(), refused)
}

// RefuseUnstatedRelease returns the error of CheckRelease for a host whose request lacks HeaderRelease.
func RefuseUnstatedRelease(host string) error {
	return Version{Version: "0.5.0 or earlier"}.CheckRelease(host)
}

// RefusedRelease is in the chain of an error of CheckRelease.
type RefusedRelease struct{ Host, Version string }

func (r *RefusedRelease) Error() string {
	return r.Host + " runs virtlvm " + r.Version + ", but this release needs " + OldestPeer + " or later on every host"
}

// Remedy says what to do.
func (r *RefusedRelease) Remedy() string { return "upgrade virtlvm on " + r.Host }

// Answered marks the error as coming from a reachable host.
func (*RefusedRelease) Answered() {}

type outdatedError struct{}

func (outdatedError) Error() string { return "the host lacks a feature" }
func (outdatedError) Answered()     {}

func lacks(host, feature string) error {
	return WrapError(KindUnsupported, "virtlvm on "+host+" is too old: it lacks the feature "+feature+"; upgrade it", outdatedError{})
}
