package admin

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// deleteGuest deletes a guest, and often gives its name to a new one.
func (a *administrator) deleteGuest() {
	if len(a.guests) < 2 && !a.hostile {
		a.newGuest()
	}
	g := a.reachableGuest()
	if a.chance(90) {
		a.stop(g)
	}
	args, before := api.GuestDeleteArgs{Guest: g.name, KeepVolumes: a.chance(25)}, a.ownVolumes()
	if !command(a, api.KindGuestDelete, args, func(r api.GuestDeleteResult, _ api.Command) {
		if g.running || r.UUID != g.uuid || args.KeepVolumes && len(r.Deleted) > 0 {
			violated("guest.delete deleted what it must not: %+v of %s", r, g.name)
		}
		for _, name := range before {
			if gone := a.state.Volumes[name] == nil; gone != slices.Contains(r.Deleted, name) && !strings.HasSuffix(name, g.uuid) {
				violated("the result of guest.delete is wrong about a volume: %s", name)
			}
		}
		a.forget(g, r)
	}) || a.chance(50) {
		return
	}
	a.serial++ // for the UUID
	a.newNamedGuest(g.name)
}

// forget removes a deleted guest from the model. The checks that follow find any volume that another disk still needed.
func (a *administrator) forget(g *guest, r api.GuestDeleteResult) {
	for _, name := range r.Deleted {
		if d := a.spare[name]; d != nil && (d.owner != g || d.template || a.failed == "") {
			violated("guest.delete deleted a spare volume: %s", name)
		}
		delete(a.kept, name)
		delete(a.spare, name)
	}
	for _, target := range keys(g.disks) {
		switch name := g.disks[target].top.Volume; {
		case slices.Contains(r.Deleted, name):
		case slices.ContainsFunc(r.Kept, func(k api.KeptImage) bool { return k.Volume == name }):
			a.detached(g, target)
		default:
			violated("guest.delete did not account for a disk: %s of %s", name, g.name)
		}
	}
	a.guests = slices.DeleteFunc(a.guests, func(other *guest) bool { return other == g })
	a.deleted, a.latest = append(a.deleted, g), a.guests[0]
}

// checkDeleted verifies that no host brings a deleted guest back, and that its record waits only for a host that is down.
func (a *administrator) checkDeleted(g *guest) {
	if hosts := a.definers(g); len(hosts) > 0 {
		violated("a deleted guest is defined: %s on %v", g.name, hosts)
	}
	if a.failed == "" && slices.ContainsFunc(a.ownVolumes(), func(name string) bool { return strings.HasSuffix(name, g.uuid) }) {
		violated("the record of a deleted guest remains: %s", g.name)
	}
}

// renameGuest renames a guest, and checks every host, including one that returns afterwards.
func (a *administrator) renameGuest() {
	g := a.reachableGuest()
	if a.chance(90) {
		a.stop(g)
	}
	name := a.newName("g")
	if !a.neutral(api.KindGuestRename, api.GuestRenameArgs{Guest: g.name, Name: name}) {
		return
	}
	if a.chance(50) && !g.saved { // an image on the host that is down would keep the old name there
		a.recoverHost()
	}
	for _, host := range a.definers(g) {
		if dom := a.definition(host, g); dom.Name != name && !slices.Contains(a.state.Hosts[host].Saved, dom.Name) {
			violated("a renamed guest has its old name: %s on %s", dom.Name, host)
		}
	}
}
