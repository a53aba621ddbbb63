package policy

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
)

// Proof combines the recorded results of a guest with its backups in the directories. The backups decide: the results of runs for a
// directory count only while that has a usable backup.
func (d Document) Proof(uuid string, backups []api.Backup) api.BackupProof {
	g := d.Guests[uuid]
	proof := api.BackupProof{Copies: d.copyProofs(g), LeftOutBy: d.leftOutBy(g)}
	usableIn := addBackups(&proof, backups)
	for _, name := range slices.Sorted(maps.Keys(g.Runs)) {
		if usableIn[d.Policies[name].Dir] {
			addRuns(&proof, g.Runs[name])
		}
	}
	if len(usableIn) > 0 { // the tested backup may have been pruned
		proof.Booted = later(proof.Booted, g.Booted)
		proof.Test = decisiveTest(proof.Test, passedTest(g.Tested, g.Booted))
	}
	for i, c := range proof.Copies {
		isSuperseded := i > 0 && c.Test.HasFailed() // as in a remote that is no longer used
		if c.Damage != "" || isSuperseded {
			continue
		}
		proof.Verified = later(proof.Verified, c.Verified)
		proof.Booted = later(proof.Booted, c.Booted)
		proof.Test = decisiveTest(proof.Test, c.Test)
	}

	if proof.Damage != "" {
		proof.Verified = time.Time{}
	}
	if proof.Test.HasFailed() {
		proof.Booted = time.Time{}
	}
	return proof
}

// addBackups adds what the directories show, and returns those that have a usable backup.
func addBackups(proof *api.BackupProof, backups []api.Backup) (usableIn map[string]bool) {
	usableIn = map[string]bool{}
	for _, b := range slices.SortedFunc(slices.Values(backups), func(a, b api.Backup) int { return cmp.Compare(a.ID, b.ID) }) {
		if isDiskless := len(b.Disks) == 0 && !b.Created.IsZero(); isDiskless {
			continue
		}
		if b.Problem != "" {
			proof.Damage = "backup " + b.ID + " is unusable: " + b.Problem
			continue
		}
		usableIn[b.Dir] = true
		proof.Latest = b.Created
		proof.Verified = later(proof.Verified, b.Verified)
		if b.Test == nil {
			continue
		}
		proof.Test = b.Test
		if b.Test.Result == api.TestBooted {
			proof.Booted = later(proof.Booted, b.Test.Time)
		}
	}
	return usableIn
}

// addRuns adds the results of a policy, which outlast the backups that it prunes.
func addRuns(proof *api.BackupProof, runs Runs) {
	proof.Verified = later(proof.Verified, runs.Verify.Succeeded)
	if runs.Test.Error != "" {
		proof.Test = decisiveTest(proof.Test, failedTest(runs.Test))
	}
}

func failedTest(t Task) *api.BootTest { return &api.BootTest{Time: t.Failed, Result: api.TestFailed} }

// passedTest returns the test that GuestAdditions describe, or nil.
func passedTest(tested, booted time.Time) *api.BootTest {
	switch {
	case tested.IsZero():
		return nil
	case tested.Equal(booted):
		return &api.BootTest{Time: tested, Result: api.TestBooted}
	}
	return &api.BootTest{Time: tested, Result: api.TestUnconfirmed}
}

// decisiveTest returns a failed test, or else the later one. Either may be nil.
func decisiveTest(a, b *api.BootTest) *api.BootTest {
	switch {
	case b == nil, a.HasFailed():
		return a
	case a == nil, b.HasFailed(), b.Time.After(a.Time):
		return b
	}
	return a
}

// copyProofs returns api.BackupProof.Copies.
func (d Document) copyProofs(g Guest) (all []api.CopyProof) {
	byRemote := map[string][]Runs{}
	for remote := range g.Offsite {
		byRemote[remote] = nil
	}
	for name, runs := range g.Runs {
		if remote := d.Policies[name].CopyTo; remote != "" && runs.Copied != "" {
			byRemote[remote] = append(byRemote[remote], runs)
		}
	}
	for remote, runs := range byRemote {
		all = append(all, copyProof(remote, g.Offsite[remote], runs))
	}
	slices.SortFunc(all, func(a, b api.CopyProof) int {
		intactFirst := cmp.Compare(min(len(a.Damage), 1), min(len(b.Damage), 1))
		return cmp.Or(intactFirst, b.Latest.Compare(a.Latest), cmp.Compare(a.Remote, b.Remote))
	})
	return all
}

// copyProof adds the runs of the policies that copy to a remote, because a host with release 0.6.0 records only those.
func copyProof(remote string, known Offsite, policies []Runs) api.CopyProof {
	c := api.CopyProof{Remote: remote, Latest: known.Created, Encryption: known.Encryption, Damage: known.Damage, Booted: known.Booted}
	if known.Tested != "" {
		c.Test = &known.Test
	}
	verified := known.Verified
	damaged := known.Damaged
	for _, runs := range policies {
		if runs.Copied > known.Backup {
			c.Latest = later(c.Latest, runs.Copy.Covered)
			c.Encryption = ""
		}
		verified = later(verified, runs.VerifyCopy.Succeeded)
		damaged = later(damaged, runs.CopyDamage.Found)
		c.Damage = cmp.Or(c.Damage, runs.CopyDamage.Open())
		if runs.TestCopy.Error != "" {
			c.Test = decisiveTest(c.Test, failedTest(runs.TestCopy))
		}
	}

	if c.Damage == "" && verified.After(damaged) {
		c.Verified = verified
	}
	if c.Damage != "" || c.Test.HasFailed() {
		c.Booted = time.Time{}
	}
	return c
}

// leftOutBy returns api.BackupProof.LeftOutBy. A pattern counts only if the policy would otherwise select the guest, because it
// may match guests that nobody has thought of.
func (d Document) leftOutBy(g Guest) (names []string) {
	if len(g.Runs) > 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.Policies)) {
		p := d.Policies[name]
		isNamed := slices.Contains(p.Except, g.Name)
		p.Except = nil
		if isNamed || g.selectedBy(p) {
			names = append(names, name)
		}
	}
	return names
}
