package admin

import (
	"regexp"
	"slices"

	"virtlvm/internal/api"
)

// year is in seconds.
const year = 365 * 24 * 3600

func snapshotActions() map[string]action {
	return map[string]action{
		api.KindSnapshotCreate:   {14, func(a *administrator) { a.createSnapshot(a.reachableGuest()) }},
		api.KindSnapshotRevert:   {9, (*administrator).revert},
		api.KindSnapshotRollback: {2, (*administrator).rollback},
		api.KindSnapshotDelete: {7, func(a *administrator) {
			if g := a.anyGuest(); a.ensureSnapshot(g) {
				a.deleteSnapshot(g, pick(a, keys(g.snapshots)))
			}
		}},
		api.KindSnapshotPrune: {1, (*administrator).pruneSnapshots},
		api.KindSnapshotRepair: {1, func(a *administrator) {
			a.neutral(api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: a.anyGuest().name})
		}},
	}
}

func (a *administrator) createSnapshot(g *guest) {
	name := a.newName("s")
	args := api.SnapshotCreateArgs{Guest: g.name, Name: name}
	if len(g.snapshots)%2 == 1 { // it does not expire during a run, because the model could not follow that
		args.ExpiresIn = year
	}
	command(a, api.KindSnapshotCreate, args, func(_ struct{}, c api.Command) {
		a.rehome(g, c)
		g.snapshots[name] = g.presentState()
	})
	a.checkSnapshots(g)
}

// presentState returns what a snapshot would now contain.
func (g *guest) presentState() snapshot {
	s := snapshot{g.contents(), map[string]*disk{}}
	for target, d := range g.disks {
		if d.noSnapshot {
			delete(s.contents, target)
			s.excluded[target] = d
		}
	}
	return s
}

func (a *administrator) ensureSnapshot(g *guest) bool {
	if len(g.snapshots) == 0 && g.home != a.failed {
		a.createSnapshot(g)
	}
	return len(g.snapshots) > 0
}

func (a *administrator) revert() {
	g := a.stoppedGuest()
	if !a.ensureSnapshot(g) {
		return
	}
	name := pick(a, keys(g.snapshots))
	command(a, api.KindSnapshotRevert, api.GuestSnapshotArgs{Guest: g.name, Name: name}, func(_ struct{}, c api.Command) {
		a.revertedBy(c, g, name)
	})
	a.checkSnapshots(g)
}

// rollback reverts a guest in any state, and often keeps that state as a snapshot.
func (a *administrator) rollback() {
	g := a.reachableGuest()
	if !a.ensureSnapshot(g) {
		return
	}
	args := api.RollbackArgs{Guest: g.name, Name: pick(a, keys(g.snapshots)), Force: true, Start: a.failed == "" && a.chance(50)}
	if a.chance(60) {
		args.KeepAs = a.newName("s")
	}
	present := g.presentState()
	command(a, api.KindSnapshotRollback, args, func(_ struct{}, c api.Command) {
		if args.KeepAs != "" {
			g.snapshots[args.KeepAs] = present
		}
		for _, host := range a.liveHosts() {
			if find(a.state.Hosts[host].Running, g.uuid) != nil {
				g.home = host
			}
		}
		a.revertedBy(c, g, args.Name)
	})
	a.checkSnapshots(g)
}

// revertedBy updates the model after a command has reverted a guest.
func (a *administrator) revertedBy(c api.Command, g *guest, snapshot string) {
	a.rehome(g, c)
	a.reverted(g, g.snapshots[snapshot])
	for _, overlay := range superseded.FindAllStringSubmatch(c.Outcome, -1) {
		delete(a.spare, overlay[1])
	}
}

// superseded matches the note about an overlay that virsh added. The volume stays, but its content is discarded.
var superseded = regexp.MustCompile(`([^ ;]+) was not created by virtlvm`)

// reverted updates the model. A disk with snapshot='no' keeps its content, and so does one that is in no snapshot.
func (a *administrator) reverted(g *guest, s snapshot) {
	dom, before := a.current(g), g.disks
	if dom == nil {
		violated("no host defines a guest after a revert: %s", g.name)
	}
	for target, d := range before {
		if a.state.Volumes[d.top.Volume] != nil && (d.noSnapshot || !isInternal(d.top.Volume)) {
			_, isReverted := s.contents[target]
			d.isLeftover = isReverted && (d.isRestored || restoredSuffix.MatchString(d.top.Volume))
			a.spare[d.top.Volume] = d
		}
	}
	a.replaceDisks(g, s.contents)
	for _, d := range dom.Disks {
		if spare := a.spare[d.Layers[0].Volume]; spare != nil && g.disks[d.Target] == nil {
			a.attached(g, d.Target, spare)
			spare.noSnapshot = d.NoSnapshot
		}
	}
	for target, d := range s.excluded {
		if before[target] == d && d.noSnapshot && g.disks[target] != d {
			violated("a revert replaced a disk with snapshot='no': %s %s was %s, and is %v", g.name, target, d.top.Volume, dom.Disk(target))
		}
	}
}

func (a *administrator) deleteSnapshot(g *guest, name string) bool {
	var layers []Layer
	for _, d := range a.spare {
		chain, _ := a.state.Chain(Disk{Layers: []Layer{d.top}}) // the last check has read it
		layers = append(layers, chain...)
	}
	ok := command(a, api.KindSnapshotDelete, api.GuestSnapshotArgs{Guest: g.name, Name: name}, func(_ struct{}, c api.Command) {
		home := g.home
		a.rehome(g, c)
		for _, target := range keys(g.disks) { // only the host that is down may have had a disk
			if g.home != home && a.current(g).Disk(target) == nil {
				a.detached(g, target)
			}
		}
		delete(g.snapshots, name)
		for _, merge := range replacement.FindAllStringSubmatch(c.Outcome, -1) {
			a.merged(merge[2], merge[1], layers)
		}
	})
	a.checkSnapshots(g)
	return ok
}

// pruneSnapshots deletes the old snapshots of a guest. While the model could not follow a part of the deletions, as in an outage or
// with a detached disk, it asks for an age that no snapshot has.
func (a *administrator) pruneSnapshots() {
	g := a.reachableGuest()
	a.ensureSnapshot(g)
	args := api.SnapshotPruneArgs{Guest: g.name, OlderThan: year}
	canFollow := len(g.snapshots) == 1 && len(a.spare) == 0 && a.failed == ""
	if canFollow {
		args.OlderThan = 1
	}
	command(a, api.KindSnapshotPrune, args, func(r api.SnapshotPruneResult, c api.Command) {
		if args.OlderThan == year && len(r.Deleted) > 0 {
			violated("a snapshot was deleted before its time: %v of %s", r.Deleted, g.name)
		}
		for _, name := range r.Deleted {
			a.rehome(g, c)
			delete(g.snapshots, name)
		}
	})
	a.checkSnapshots(g)
}

// replacement matches the note of a deletion that has committed the top layer of a disk.
var replacement = regexp.MustCompile(`([^ ;]+) replaces ([^ ;]+)`)

// merged follows a detached disk from its overlay to the volume below. The next check compares the content.
func (a *administrator) merged(top, base string, layers []Layer) {
	d, i := a.spare[top], slices.IndexFunc(layers, func(l Layer) bool { return l.Volume == base })
	if d == nil || i < 0 {
		return
	}
	delete(a.spare, top)
	d.top = layers[i]
	a.spare[base] = d
}
