package admin

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// These steps continue with what an earlier command has left. A sequence of ten random steps hardly ever has the four or five
// commands that this takes, in their order and for one guest.
const (
	afterRestoreAction = "backup.restore.prune"
	keepDisksAction    = "backup.restore.keep-disks"
	rescueAction       = "guest.delete.rescue"
)

func aftermathActions() map[string]action {
	return map[string]action{
		afterRestoreAction: {3, (*administrator).moveAfterRestore},
		keepDisksAction:    {3, (*administrator).redefineOnDisks},
		rescueAction:       {2, (*administrator).rescueKeptDisk},
	}
}

var missingVolume = regexp.MustCompile(`volume (\S+) does not exist in volume group`)

// checkRefusal fails if a command misses a volume that neither its request nor any definition names. The model accepts other
// refusals, but only virtlvm's own records can list such a volume. An undo needs the volumes that a prune may delete.
func (a *administrator) checkRefusal(kind, request, refusal string) {
	if a.hostile || a.failed != "" || kind == api.KindBackupUndo {
		return
	}
	for _, missing := range missingVolume.FindAllStringSubmatch(refusal, -1) {
		lv := missing[1]
		isNamed := strings.Contains(request, lv)
		for _, host := range a.state.Hosts {
			for _, dom := range slices.Concat(host.Defined, host.Running) {
				isNamed = isNamed || strings.Contains(dom.XML, lv)
			}
		}
		if !isNamed {
			violated("a command needs a volume that was deleted: %s: %s", kind, refusal)
		}
	}
}

// freshBackup returns a new backup of all disks of a guest, or nil.
func (a *administrator) freshBackup(g *guest) *backup {
	before := len(a.backups)
	a.backUp(g)
	if len(a.backups) == before {
		return nil
	}
	if b := a.backups[before]; !b.partial && len(b.contents) == len(g.disks) {
		return b
	}
	return nil
}

// moveAfterRestore restores a guest that has a snapshot, prunes what that has replaced, and then moves the guest or empties its VG.
func (a *administrator) moveAfterRestore() {
	a.recoverHost()
	g := a.awakeGuest()
	b := a.freshBackup(g)
	if b == nil || !a.ensureSnapshot(g) {
		return
	}
	a.stop(g)
	if !a.restore(b, "") {
		return
	}
	a.pruneVolumes()
	if a.chance(70) {
		a.latest = g
		a.moveGuest()
	} else {
		a.evacuate()
	}
	a.tally.count(afterRestoreAction, true)
}

// redefineOnDisks changes a guest after its backup, and loses its definitions. With --keep-disks, it must get its newest data back.
func (a *administrator) redefineOnDisks() {
	a.recoverHost()
	g := a.awakeGuest()
	b := a.freshBackup(g)
	if b == nil {
		return
	}
	if a.chance(50) {
		a.createSnapshot(g)
	}
	a.write(g)
	a.stop(g)
	if g.restarts {
		a.setRestart(g, false)
	}
	if g.running || g.saved || (g.registered && !a.unregister(g)) {
		return
	}

	definition := a.current(g).XML
	for _, host := range a.definers(g) {
		a.run(host, "", "virsh", "undefine", a.definition(host, g).Name, "--managed-save", "--checkpoints-metadata", "--nvram")
	}
	a.state = a.driver.Observe()
	args := api.BackupRestoreArgs{Guest: g.uuid, Dir: a.Dir, Backup: b.id, KeepDisks: true}
	c := a.submitAndObserve(g.home, api.KindBackupRestore, args)
	a.Logf("    %s: %s %+v: %s", g.home, api.KindBackupRestore, args, cmp.Or(c.Error, c.Outcome))
	a.tally.count(keepDisksAction, c.Error == "")
	if c.Error != "" {
		a.define(g.home, definition)
		a.observe()
		return
	}

	var result api.BackupRestoreResult
	must(json.Unmarshal(c.Answer, &result))
	g.registered = result.Registered
	g.restarts = b.restarts && result.Registered
	for _, target := range keys(result.Kept) { // it may have been assigned to the guest without being attached
		if spare := a.spare[result.Kept[target]]; spare != nil && g.disks[target] == nil {
			a.attached(g, target, spare)
			spare.noSnapshot = false
		}
	}
	a.observe()
}

// rescueKeptDisk deletes a guest without its disk, and reads that in another guest, whose deletion must leave it too.
func (a *administrator) rescueKeptDisk() {
	a.recoverHost()
	remove := func(g *guest, keepVolumes bool) bool {
		args := api.GuestDeleteArgs{Guest: g.name, KeepVolumes: keepVolumes}
		return command(a, api.KindGuestDelete, args, func(r api.GuestDeleteResult, _ api.Command) { a.forget(g, r) })
	}
	a.newGuest()
	original := a.latest
	kept := original.disks["vda"]
	if kept == nil || !remove(original, true) {
		return
	}

	a.newGuest()
	rescuer := a.latest
	args := api.AttachArgs{Guest: rescuer.name, Volume: kept.top.Volume, Target: rescuer.freeTarget(), Format: kept.top.Format}
	attach := func(api.DiskResult, api.Command) {
		a.attached(rescuer, args.Target, kept)
		kept.noSnapshot = false
	}
	if command(a, api.KindGuestAttach, args, attach) && a.chance(50) {
		a.createSnapshot(rescuer)
	}
	removed := remove(rescuer, false)
	if a.state.Volumes[kept.top.Volume] == nil {
		violated("a disk that was kept on purpose went with a later guest: %s", kept.top.Volume)
	}
	a.tally.count(rescueAction, removed)
}
