package autobackup

import (
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// clockSkew is how far in the future a time from another host may lie.
const clockSkew = 5 * time.Minute

// unmet returns api.BackupProof.Unmet.
func unmet(r parse.BackupRequirement, proof api.BackupProof, now time.Time) []string {
	a := audit{now: now}
	noBackup := "it has no usable backup"
	if len(proof.Unknown) > 0 {
		noBackup = "it is unknown whether it has a backup"
	}
	a.check("age", r.Age, proof.Latest, noBackup)
	a.check("verified", r.Verified, proof.Verified, whyUnverified(proof.Damage))
	a.check("booted", r.Booted, proof.Booted, whyNotBooted(proof.Test))
	return append(a.unmet, unmetByCopies(r, proof.Copies, now)...)
}

// unmetByCopies returns nothing if any copy meets the requirement, and otherwise what the first one lacks.
func unmetByCopies(r parse.BackupRequirement, copies []api.CopyProof, now time.Time) []string {
	if len(copies) == 0 {
		return unmetByCopy(r, api.CopyProof{}, now)
	}
	if slices.ContainsFunc(copies, func(c api.CopyProof) bool { return len(unmetByCopy(r, c, now)) == 0 }) {
		return nil
	}
	return unmetByCopy(r, copies[0], now)
}

func unmetByCopy(r parse.BackupRequirement, c api.CopyProof, now time.Time) []string {
	noCopy := "no upload is recorded"
	if c.Damage != "" {
		noCopy = "the copy in " + c.Remote + " is damaged"
		c.Latest = time.Time{}
	}
	a := audit{now: now}
	a.check("offsite", r.Offsite, c.Latest, noCopy)
	a.check("offsite-verified", r.OffsiteVerified, c.Verified, whyUnverified(c.Damage))
	a.check("offsite-booted", r.OffsiteBooted, c.Booted, whyNotBooted(c.Test))

	switch {
	case !r.Encrypted:
	case c.Latest.IsZero():
		a.fail("encrypted", noCopy)
	case c.Encryption == api.NotEncrypted:
		a.fail("encrypted", "neither "+c.Remote+" nor all disks are")
	case !c.IsEncrypted():
		a.fail("encrypted", "that is unknown until the next upload to "+c.Remote)
	}
	return a.unmet
}

func whyUnverified(damage string) string {
	if damage != "" {
		return "a backup is damaged"
	}
	return "no verification is recorded"
}

func whyNotBooted(last *api.BootTest) string {
	switch {
	case last.HasFailed():
		return "a test has failed"
	case last != nil && last.Result == api.TestUnconfirmed:
		return "no guest agent has confirmed a boot"
	}
	return "no boot is recorded"
}

// audit collects the unmet parts of a requirement.
type audit struct {
	now   time.Time
	unmet []string
}

func (a *audit) fail(term, why string) { a.unmet = append(a.unmet, term+": "+why) }

// check compares the age of an event with a limit, unless that is 0. whyNever explains a zero time.
func (a *audit) check(term string, limit time.Duration, at time.Time, whyNever string) {
	age := a.now.Sub(at)
	switch {
	case limit == 0:
	case at.IsZero():
		a.fail(term, whyNever)
	case age < -clockSkew:
		a.fail(term, fmt.Sprintf("its time, %s UTC, is in the future", at.UTC().Format(time.DateTime)))
	case age > limit:
		a.fail(term, api.FormatAge(age)+" ago")
	}
}
