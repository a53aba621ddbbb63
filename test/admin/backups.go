package admin

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

func backupActions() map[string]action {
	return map[string]action{
		api.KindBackupCreate:       {5, (*administrator).createBackup},
		api.KindBackupList:         {1, withBackup((*administrator).listBackups)},
		api.KindBackupVerify:       {1, withBackup((*administrator).verifyBackups)},
		api.KindBackupCopy:         {1, withBackup((*administrator).copyBackups)},
		api.KindBackupRemoteAccept: {1, (*administrator).acceptRemote},
		api.KindClusterRestore:     {1, (*administrator).restoreCluster},
		api.KindBackupPrune:        {1, withBackup((*administrator).prune)},
		api.KindBackupDelete:       {1, withBackup((*administrator).deleteBackup)},
		api.KindBackupTest:         {1, withBackup((*administrator).testBackup)},
		api.KindBackupRestore:      {2, withBackup((*administrator).restoreAny)},
		api.KindBackupUndo:         {1, withBackup((*administrator).undoRestore)},
		api.KindBackupExclude:      {1, (*administrator).backUpWithoutDisk},
		api.KindBackupPolicySet:    {1, (*administrator).setPolicy},
		api.KindBackupPolicyRun:    {1, (*administrator).runPolicy},
		api.KindBackupPolicyDelete: {1, (*administrator).deletePolicy},
		browseAction:               {1, withBackup((*administrator).browseBackup)},
	}
}

func withBackup(run func(*administrator, *backup)) func(*administrator) {
	return func(a *administrator) {
		if a.hostile { // earlier ones may be those of another guest, or pruned
			a.backups = nil
		}
		if len(a.backups) == 0 {
			a.createBackup()
		}
		if len(a.backups) > 0 {
			run(a, pick(a, a.backups))
		}
	}
}

const policyName = "admin"

// setPolicy makes the daemons track all guests. The policy never runs, because the model could not follow its backups.
func (a *administrator) setPolicy() {
	keep := a.random.IntN(3)
	args := api.BackupPolicySetArgs{Name: policyName, Dir: a.Dir, Schedule: api.Never, Last: &keep, KeepDeleted: new(int64(keep) * year)}
	if keep > 0 {
		args.OperatorBackups = &keep
		args.TestRemote = api.Never
	}
	a.neutral(api.KindBackupPolicySet, args)
}

func (a *administrator) deletePolicy() {
	if a.hostile {
		a.setPolicy()
	}
	a.neutral(api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: policyName})
}

// runPolicy runs a policy of its own for one guest, and adds the backup to the model.
func (a *administrator) runPolicy() {
	const name = policyName + "-now"
	g := a.anyGuest()
	if !a.neutral(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: name, Dir: a.Dir, Schedule: api.Never, Guests: []string{g.name}}) {
		return
	}
	if a.neutral(api.KindBackupPolicyRun, api.BackupPolicyRunArgs{Name: name}) {
		a.awaitScheduler()
	}
	a.neutral(api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: name})
	command(a, api.KindBackupList, api.BackupListArgs{Dir: a.Dir}, func(r api.BackupList, _ api.Command) {
		for _, made := range r.Backups {
			if made.Policy != name || made.UUID != g.uuid || slices.Contains(a.backupIDs(g), made.ID) {
				continue
			}
			b := &backup{id: made.ID, of: g, contents: g.contents(), partial: len(made.Excluded) > 0, restarts: g.restarts}
			if g.home == a.failed || len(made.Omitted) > 0 { // the model cannot tell what it has
				b.contents = nil
				b.restored = true
			}
			a.backups = append(a.backups, b)
		}
	})
}

// backUpWithoutDisk excludes a disk for one backup.
func (a *administrator) backUpWithoutDisk() {
	g := a.anyGuest()
	if len(g.contents()) == 0 {
		return
	}
	args := api.BackupExcludeArgs{Guest: g.name, Disks: []string{pick(a, keys(g.contents()))}}
	if !a.neutral(api.KindBackupExclude, args) {
		return
	}
	a.backUp(g)
	if args.Undo = true; !a.neutral(api.KindBackupExclude, args) {
		violated("a disk cannot be included again: %s of %s", args.Disks[0], g.name)
	}
}

func (a *administrator) createBackup() { a.backUp(a.anyGuest()) }

// optionalDir returns the backup directory or, every other time, leaves it to the command to find it.
func (a *administrator) optionalDir() string {
	if len(a.backups)%2 == 1 && a.failed == "" {
		return ""
	}
	return a.Dir
}

// backUp accepts a missing disk only if the result names it, or the host that could not be asked.
func (a *administrator) backUp(g *guest) {
	args := api.BackupCreateArgs{Guest: g.name, Dir: a.optionalDir(), Full: a.chance(10)}
	args.Compress = len(a.backups)%3 != 1
	args.Compare = !args.Full && a.chance(30)
	command(a, api.KindBackupCreate, args, func(r api.Backup, c api.Command) {
		for _, d := range r.Disks {
			if args.Compare && d.Parent != "" && !d.Compared {
				violated("a backup did not compare a disk: %s of %s", d.Target, g.name)
			}
			if d.Missed > 0 {
				violated("a dirty bitmap missed changes: %s of %s", d.Target, g.name)
			}
		}
		b := &backup{id: r.ID, of: g, contents: g.contents(), partial: len(r.Excluded) > 0, restarts: g.restarts}
		a.backups = append(a.backups, b)
		if g.home == a.failed && strings.Contains(c.Outcome, a.failed) {
			b.contents, b.restored = nil, true
		}
		for _, target := range keys(b.contents) {
			if slices.ContainsFunc(r.Disks, func(d api.BackupDisk) bool { return d.Target == target }) {
				continue
			}
			if delete(b.contents, target); !strings.Contains(c.Outcome, target) {
				violated("a backup silently omitted a disk: %s of %s", target, g.name)
			}
		}
	})
}

// subject returns the name of a backup's guest, or its UUID if no live host has the guest's current definition.
func (a *administrator) subject(b *backup) string {
	if slices.Contains(a.guests, b.of) && a.current(b.of) != nil {
		return b.of.name
	}
	return b.of.uuid
}

func (a *administrator) backupIDs(g *guest) (ids []string) {
	for _, b := range a.backups {
		if b.of == g {
			ids = append(ids, b.id)
		}
	}
	return ids
}

func (a *administrator) listBackups(b *backup) {
	ok := command(a, api.KindBackupList, api.BackupListArgs{Guest: a.subject(b), Dir: a.Dir}, func(r api.BackupList, _ api.Command) {
		if want := a.backupIDs(b.of); !slices.EqualFunc(r.Backups, want, func(b api.Backup, id string) bool { return b.ID == id && (b.Problem == "") == (len(b.Disks) > 0) }) {
			violated("the backups differ from the model: got %+v, want %v", r.Backups, want)
		}
	})
	if !ok {
		violated("backups cannot be listed: %s", b.of.name)
	}
}

func (a *administrator) verifyBackups(b *backup) {
	if !a.neutral(api.KindBackupVerify, api.BackupVerifyArgs{Guest: a.subject(b), Dir: a.Dir}) {
		violated("a backup is damaged: %s", b.of.name)
	}
}

// remote is on rclone's local backend. A listing of the backup directory finds no backup in it.
func (a *administrator) remote() string { return a.Dir + "/.offsite" }

func (a *administrator) acceptRemote() {
	a.neutral(api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: a.remote(), TakeOver: a.chance(50)})
}

// copyBackups uploads the backups of a guest, and restores the latest from there.
func (a *administrator) copyBackups(b *backup) {
	ids := a.backupIDs(b.of)
	args := api.BackupCopyArgs{Guest: a.subject(b), Dir: a.Dir, Remote: a.remote(), NewChain: a.chance(30)}
	args.Unencrypted = args.NewChain // it changes nothing for a path
	copied := command(a, api.KindBackupCopy, args, func(r api.BackupCopyResult, _ api.Command) {
		if r.Latest != ids[len(ids)-1] {
			violated("the remote lacks the latest backup: it has %s instead of %s", r.Latest, ids[len(ids)-1])
		}
	})
	latest := a.backups[slices.IndexFunc(a.backups, func(other *backup) bool { return other.id == ids[len(ids)-1] })]
	if !copied || latest.contents == nil || a.hostile {
		return
	}
	if args.NewChain {
		a.testRemote(latest)
	}
	from := api.BackupRestoreArgs{Guest: b.of.uuid, Backup: latest.id, Name: a.newName("g"), FromRemote: api.FromRemote{Remote: a.remote()}}
	command(a, api.KindBackupRestore, from, func(r api.BackupRestoreResult, _ api.Command) {
		a.addCopy(r.UUID, r.Host, r.Registered, latest.contents)
	})
	a.trim()
}

// restoreCluster must leave a guest that exists as it is. One that runs gets no setting back either.
func (a *administrator) restoreCluster() {
	g := a.runningGuest()
	if a.backUp(g); !g.running && !a.hostile {
		return
	}
	command(a, api.KindClusterRestore, api.ClusterRestoreArgs{From: a.Dir, Guests: []string{g.uuid}},
		func(r api.ClusterRestoreResult, _ api.Command) {
			if len(r.Restored) > 0 {
				violated("cluster.restore has replaced a guest: %s", g.name)
			}
		})
}

func (a *administrator) prune(b *backup) {
	ids := a.backupIDs(b.of)
	keep := 1 + a.random.IntN(len(ids))
	if a.neutral(api.KindBackupPrune, api.BackupPruneArgs{Guest: a.subject(b), Dir: a.optionalDir(), Keep: keep}) {
		a.forgetBackups(b, ids[:len(ids)-keep])
	}
}

// deleteAllBackups must leave the backups of every other guest, including those of a namesake.
func (a *administrator) deleteAllBackups(b *backup) {
	if !a.neutral(api.KindBackupDelete, api.BackupDeleteArgs{Guest: b.of.uuid, Dir: a.Dir, All: true}) {
		return
	}
	a.forgetBackups(b, a.backupIDs(b.of))
	if left := a.backupIDs(b.of); len(left) > 0 {
		violated("backups remain after the deletion of all: %v of %s", left, b.of.name)
	}
	if len(a.backups) > 0 && !a.hostile {
		a.listBackups(a.backups[0])
	}
}

func (a *administrator) deleteBackup(b *backup) {
	if len(a.backups)%3 == 0 {
		a.deleteAllBackups(b)
		return
	}
	if a.neutral(api.KindBackupDelete, api.BackupDeleteArgs{Guest: a.subject(b), Dir: a.optionalDir(), Backup: b.id}) {
		if a.forgetBackups(b, []string{b.id}); slices.Contains(a.backups, b) {
			violated("a deleted backup remains: %s", b.id)
		}
	}
}

// forgetBackups drops the backups of a guest that are gone, which must be among the expendable ones.
func (a *administrator) forgetBackups(of *backup, expendable []string) {
	command(a, api.KindBackupList, api.BackupListArgs{Dir: a.Dir}, func(r api.BackupList, _ api.Command) {
		merged := false
		a.backups = slices.DeleteFunc(a.backups, func(b *backup) bool {
			if b.of != of.of {
				return false
			}
			if merged { // it has been rewritten
				b.restored = b.contents == nil
			}
			if merged = !slices.ContainsFunc(r.Backups, func(kept api.Backup) bool { return kept.ID == b.id }); merged && !slices.Contains(expendable, b.id) {
				violated("a backup was removed against the rules: %s", b.id)
			}
			return merged
		})
	})
}

// testBackup must leave neither a guest nor a volume.
func (a *administrator) testBackup(b *backup) {
	a.neutral(api.KindBackupTest, api.BackupTestArgs{Guest: a.subject(b), Dir: a.Dir, Backup: b.id, Timeout: 1})
	if left := a.scratch(); left != nil {
		violated("a backup test left its overlays: %v", left)
	}
}

// testRemote boots the latest backup in the remote, which the status of its guest must then show.
func (a *administrator) testRemote(b *backup) {
	args := api.BackupTestArgs{Guest: a.subject(b), Backup: b.id, Timeout: 1, FromRemote: api.FromRemote{Remote: a.remote()}}
	var isRecorded bool
	command(a, api.KindBackupTest, args, func(_ api.BackupTestResult, c api.Command) { isRecorded = len(c.Warnings) == 0 })
	if left := a.scratch(); left != nil {
		violated("the test of a remote left its volumes: %v", left)
	}

	var all []api.BackupStatus
	if !isRecorded || a.driver.Request(a.anyHost(), api.RouteBackupStatus+"?proof=true", nil, &all) != nil {
		return
	}
	isTested := func(c api.CopyProof) bool { return c.Remote == a.remote() && c.Test != nil }
	for _, s := range all {
		if s.UUID == b.of.uuid && !slices.ContainsFunc(s.Proof.Copies, isTested) {
			violated("the status lacks the test of a remote: %+v", *s.Proof)
		}
	}
}

func (a *administrator) scratch() (names []string) {
	for name := range a.state.Volumes {
		if strings.Contains(name, model.ScratchPrefix) {
			names = append(names, name)
		}
	}
	return names
}

// restoreAny restores a backup to a new guest, or in place of the original.
func (a *administrator) restoreAny(b *backup) {
	switch {
	case b.contents == nil:
	case slices.Contains(a.guests, b.of) && !b.partial && a.chance(60):
		a.stop(b.of)
		a.restore(b, "")
	default:
		a.restore(b, a.newName("g"))
		a.trim()
	}
}

func (a *administrator) restore(b *backup, name string) bool {
	args := api.BackupRestoreArgs{Guest: a.subject(b), Dir: a.Dir, Backup: b.id, Name: name, Thin: a.chance(30)}
	return command(a, api.KindBackupRestore, args, func(r api.BackupRestoreResult, _ api.Command) {
		if b.restored = true; name != "" {
			a.addCopy(r.UUID, r.Host, r.Registered, b.contents)
			return
		}
		b.of.home = r.Host
		b.of.registered = r.Registered
		a.replaceDisks(b.of, b.contents)
		for _, d := range b.of.disks {
			d.isRestored = true
		}
	})
}
