package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// isInternal reports whether virtlvm created a volume for its own purposes.
func isInternal(volume string) bool {
	return strings.Contains(volume, "-layer-") || strings.Contains(volume, "/virtlvm-")
}

// check compares the observed state with the model.
func (a *administrator) check() {
	if a.hostile {
		a.follow()
		return
	}
	err := attempt(a.checkOnce)
	for n := 0; err != nil && n < a.Retries; n++ {
		a.Logf("    not yet: %v", err)
		time.Sleep(time.Second)
		a.state = a.driver.Observe()
		err = attempt(a.checkOnce)
	}
	must(err)
}

func (a *administrator) checkOnce() {
	for _, name := range keys(a.kept) {
		if a.state.Volumes[name] == nil {
			violated("a volume vanished unasked: %s", name)
		}
	}
	for name := range a.state.Volumes {
		if !isInternal(name) && !a.foreign[name] {
			a.kept[name] = true
		}
	}
	for _, g := range a.guests {
		a.checkPower(g)
		a.checkDisks(g)
	}
	for _, g := range a.deleted {
		a.checkDeleted(g)
	}
	for _, name := range keys(a.spare) {
		a.compare("a spare volume differs from its model", name, Disk{Layers: []Layer{a.spare[name].top}}, a.spare[name].content)
	}
}

func (a *administrator) compare(problem, object string, d Disk, want content) {
	got, err := a.state.read(d)
	if err != nil {
		violated("%s: %s: %w", problem, object, err)
	}
	if got != want {
		violated("%s: %s reads %q from %v, want %q", problem, object, got, d.Layers, want)
	}
}

// checkPower follows starts, stops and migrations, whoever caused them.
func (a *administrator) checkPower(g *guest) {
	hosts := slices.DeleteFunc(a.liveHosts(), func(h string) bool { return find(a.state.Hosts[h].Running, g.uuid) == nil })
	if len(hosts) > 1 {
		violated("a guest runs twice: %s on %v", g.name, hosts)
	}
	if len(hosts) == 1 && !g.running {
		if g.saved && hosts[0] != g.home && (g.registered || g.home != a.failed) {
			violated("a saved guest was booted on another host: %s on %s", g.name, hosts[0])
		}
		g.saved = false
		a.adopt(g, find(a.state.Hosts[hosts[0]].Running, g.uuid))
	}
	if g.running = len(hosts) == 1; g.running {
		g.home = hosts[0]
	}
	if dom := a.current(g); dom != nil {
		g.name = dom.Name
		if g.saved && !slices.Contains(a.state.Hosts[g.home].Saved, g.name) {
			violated("a managed-save image vanished unasked: %s on %s", g.name, g.home)
		}
	}
}

// adopt makes a definition the current one. That of an unregistered guest may be outdated and list other disks,
// but none of them may have older data.
func (a *administrator) adopt(g *guest, dom *Domain) {
	if !g.registered {
		for _, target := range keys(g.disks) {
			if d := dom.Disk(target); d == nil || a.spare[d.Layers[0].Volume] != nil || a.attachedElsewhere(g, *d) {
				a.detached(g, target)
			}
		}
	}
	for _, d := range dom.Disks {
		if spare := a.spare[d.Layers[0].Volume]; spare != nil && !g.registered {
			a.attached(g, d.Target, spare)
		}
		if g.disks[d.Target] == nil {
			violated("a guest uses an outdated disk: %s has %v as %s", g.name, d.Layers, d.Target)
		}
		a.compare("a guest uses older data", g.name+" "+d.Target, d, g.disks[d.Target].content)
		g.disks[d.Target].noSnapshot = d.NoSnapshot
	}
}

// attachedElsewhere reports whether the model has the volume of a disk at another target.
func (a *administrator) attachedElsewhere(g *guest, d Disk) bool {
	return slices.ContainsFunc(keys(g.disks), func(target string) bool { return target != d.Target && g.disks[target].top == d.Layers[0] })
}

func (a *administrator) checkDisks(g *guest) {
	dom := a.current(g)
	if dom == nil {
		if g.home != a.failed {
			violated("a definition vanished unasked: %s on %s", g.name, g.home)
		}
		return
	}
	for _, target := range keys(g.disks) {
		if dom.Disk(target) == nil {
			violated("a guest lost a disk: %s on %s has no %s", g.name, g.home, target)
		}
	}
	for _, d := range dom.Disks {
		model := g.disks[d.Target]
		if model == nil {
			violated("a guest gained a disk: %s on %s has %v as %s", g.name, g.home, d.Layers, d.Target)
		}
		a.compare("a disk differs from its model", g.name+" "+d.Target+" on "+g.home, d, model.content)
		if model.noSnapshot != d.NoSnapshot {
			violated("the snapshot attribute of a disk changed: %s %s on %s", g.name, d.Target, g.home)
		}
		model.top = d.Layers[0]
	}
}

// rehome is called when a command has changed a guest. If the guest's host is down or does not define it, the host
// that ran the command now has the current definition.
func (a *administrator) rehome(g *guest, c api.Command) {
	if hosts := a.definers(g); a.current(g) == nil && len(hosts) > 0 {
		g.saved = false // nobody could know of the image
		if g.home = hosts[0]; slices.Contains(hosts, c.Executor) {
			g.home = c.Executor
		}
	}
}

func (a *administrator) checkSnapshots(g *guest) {
	if a.hostile || a.current(g) == nil {
		return
	}
	all, err := a.driver.Snapshots(g.home, g.name)
	if err != nil && a.failed != "" {
		return
	}
	must(err)
	var names []string
	for _, s := range all {
		names = append(names, s.Name)
	}
	if slices.Sort(names); !slices.Equal(names, keys(g.snapshots)) {
		violated("the snapshots differ from the model: %s has %v, want %v", g.name, names, keys(g.snapshots))
	}
}

// mustStart starts a guest where it last ran. If that is refused, it applies the remedies of the manual.
func (a *administrator) mustStart(g *guest) {
	for _, remedy := range []func(){
		func() {},
		func() {}, // a refusal updates an outdated definition
		func() {
			if !g.saved && slices.Contains(a.state.Hosts[g.home].Saved, g.name) {
				a.virsh(g.home, "managedsave-remove", g.name) // the guest has changed while this host was down
			}
		},
		func() { a.neutral(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: g.name}) },
		func() { a.neutral(api.KindGuestResolve, api.ResolveEditArgs{Guest: g.name, Keep: api.KeepStored}) },
	} {
		if g.running || g.home == a.failed {
			return
		}
		remedy()
		a.virsh(g.home, "start", g.name)
	}
	if !g.running && a.failed == "" {
		violated("a guest cannot start: %s on %s", g.name, g.home)
	}
}

// finish checks that each guest starts and each backup restores, and that documented commands empty the volume groups.
func (a *administrator) finish() {
	a.recoverHost()
	for _, g := range a.guests {
		a.mustStart(g)
		a.stop(g)
	}
	for _, b := range a.backups {
		if !b.restored && !a.restore(b, a.newName("g")) {
			violated("a backup cannot be restored: %s of %s", b.id, b.of.name)
		}
	}
	a.deletePolicy()
	for len(a.guests) > 0 {
		a.remove(a.guests[0])
	}
	a.neutral(api.KindClusterStart, api.ClusterStartArgs{}) // removes the record of a cluster shutdown
	a.neutral(api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: a.remote(), Undo: true})
	a.neutral(api.KindHASet, api.HASetArgs{NetworkFailover: new(false)})
	a.revokeAll()
	a.unsetAll()
	a.awaitScheduler()
	for len(a.ownVolumes()) > 0 {
		if !a.deleteUnused() {
			violated("volumes cannot be deleted: %v", a.ownVolumes())
		}
	}
}

// deleteUnused tries once to delete each volume that no guest reads, and reports whether that changed anything.
func (a *administrator) deleteUnused() (progress bool) {
	for _, name := range slices.Backward(a.ownVolumes()) { // overlays tend to come first
		if slices.ContainsFunc(a.dependents(name), func(d *disk) bool { return a.spare[d.top.Volume] != d }) {
			continue
		}
		if d := a.spare[name]; d != nil && d.template {
			progress = a.setTemplate(d, false) || progress
		}
		progress = a.deleteVolume(name) || progress
	}
	return progress
}

// remove removes a stopped guest. Its disks become spare.
func (a *administrator) remove(g *guest) {
	for _, host := range a.definers(g) { // the guest has run elsewhere while a host with its image was down
		if name := a.definition(host, g).Name; slices.Contains(a.state.Hosts[host].Saved, name) {
			a.virsh(host, "managedsave-remove", name)
		}
	}
	for progress, repaired := true, false; progress; {
		progress = false
		for _, name := range keys(g.snapshots) {
			progress = a.deleteSnapshot(g, name) || progress
		}
		if !progress && len(g.snapshots) > 0 { // an overlay outside of the snapshots depends on them
			progress = a.deleteUnused()
		}
		if !progress && !repaired && len(g.snapshots) > 0 { // a host missed what virsh did to the disks or their chains
			a.neutral(api.KindGuestResolve, api.ResolveEditArgs{Guest: g.name, Keep: g.home})
			a.neutral(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: g.name})
			progress, repaired = true, true
		}
	}
	if len(g.snapshots) > 0 {
		violated("a snapshot cannot be deleted: %v of %s", keys(g.snapshots), g.name)
	}
	if g.restarts {
		a.setRestart(g, false)
	}
	if g.registered && !a.unregister(g) {
		violated("a guest cannot be unregistered: %s", g.name)
	}
	if a.hasRecord(g) {
		// The record lists layers that an outdated definition kept from being removed.
		a.neutral(api.KindGuestResolve, api.ResolveEditArgs{Guest: g.name, Keep: g.home})
		a.neutral(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: g.name})
	}
	for _, host := range a.definers(g) {
		name := a.definition(host, g).Name
		if !a.run(host, "", "virsh", "undefine", name, "--managed-save", "--checkpoints-metadata", "--nvram") {
			violated("a guest cannot be undefined: %s on %s", name, host)
		}
	}
	for _, target := range keys(g.disks) {
		a.detached(g, target)
	}
	a.guests = slices.DeleteFunc(a.guests, func(other *guest) bool { return other == g })
	a.observe()
	if a.hasRecord(g) { // it has what a restore has replaced
		a.neutral(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: g.uuid})
	}
}

func (a *administrator) hasRecord(g *guest) bool {
	return slices.ContainsFunc(a.ownVolumes(), func(name string) bool { return strings.HasSuffix(name, g.uuid) })
}

func (a *administrator) ownVolumes() []string {
	return slices.DeleteFunc(keys(a.state.Volumes), func(name string) bool { return a.foreign[name] })
}

// awaitScheduler lets the backup scheduler remove the test results of deleted guests from the cluster record.
func (a *administrator) awaitScheduler() {
	const passes = 3 * time.Minute
	if !strings.Contains(fmt.Sprint(a.ownVolumes()), "virtlvm-record-00000000-") {
		return
	}
	wait := time.Sleep
	if simulated, ok := a.driver.(HostileDriver); ok {
		if wait = simulated.Wait; !a.hostile {
			simulated.RunPolicies()
		}
	}
	wait(passes)
	a.state = a.driver.Observe()
}
