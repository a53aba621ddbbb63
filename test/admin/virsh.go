package admin

import (
	"slices"

	"libvirt.org/go/libvirtxml"
)

func virshActions() map[string]action {
	return map[string]action{
		"virsh.start":              {4, func(a *administrator) { a.startAnywhere(a.stoppedGuest()) }},
		"virsh.destroy":            {4, func(a *administrator) { a.stop(a.anyGuest()) }},
		"virsh.define":             {2, (*administrator).copyDefinition},
		"virsh.undefine":           {1, (*administrator).undefine},
		"virsh.edit":               {6, (*administrator).edit},
		"virsh.domrename":          {1, (*administrator).rename},
		"virsh.managedsave":        {2, (*administrator).save},
		"virsh.migrate":            {2, (*administrator).virshMigrate},
		"virsh.snapshot-create-as": {2, func(a *administrator) { a.pushOverlay(a.runningGuest()) }},
		"virsh.blockcommit":        {5, (*administrator).blockCommit},
		"virsh.blockpull":          {2, (*administrator).blockPull},
	}
}

// startAnywhere starts a guest on any host that defines it, however outdated that definition is.
func (a *administrator) startAnywhere(g *guest) {
	if hosts := a.definers(g); len(hosts) > 0 {
		host := pick(a, hosts)
		a.virsh(host, "start", a.definition(host, g).Name)
	}
}

func (a *administrator) stop(g *guest) {
	if g.running && (!a.virsh(g.home, "destroy", g.name) || g.running) {
		violated("a guest cannot be stopped: %s on %s", g.name, g.home)
	}
}

// copyDefinition copies a definition to another host, or defines a new guest.
func (a *administrator) copyDefinition() {
	g := a.anyGuest()
	if dom, to := a.definition(g.home, g), a.otherHost(g.home); dom != nil && to != a.failed && a.chance(80) {
		a.define(to, dom.XML)
		a.observe()
		return
	}
	a.newGuest()
	a.trim()
}

// undefine leaves the only current definition of an unregistered guest alone.
func (a *administrator) undefine() {
	g := a.anyGuest()
	hosts := slices.DeleteFunc(a.definers(g), func(h string) bool { return h == g.home && (!g.registered || g.running) })
	if len(hosts) > 0 {
		host := pick(a, hosts)
		a.virsh(host, "undefine", a.definition(host, g).Name)
	}
}

// retitle makes an edit that does not concern the disks.
func (a *administrator) retitle(host string, g *guest) {
	a.tally.count("virsh.edit", a.define(host, a.definition(host, g).edited(func(d *libvirtxml.Domain) { d.Title = a.newName("title") })))
}

// edit changes the title on any host. Or it adds or removes a disk where the guest last ran, and lets it run there.
func (a *administrator) edit() {
	g := a.awakeGuest()
	if hosts := a.definers(g); len(hosts) > 0 && a.chance(20) {
		a.retitle(pick(a, hosts), g)
		a.observe()
		return
	}
	a.recoverHost()
	a.mustStart(g) // settles conflicts
	a.stop(g)
	var change func(*libvirtxml.Domain)
	if len(g.disks) > 1 && a.chance(30) || len(g.disks) >= maxDisks {
		target := pick(a, keys(g.disks)[1:])
		a.detached(g, target)
		change = func(dom *libvirtxml.Domain) {
			dom.Devices.Disks = slices.DeleteFunc(dom.Devices.Disks, func(d libvirtxml.DomainDisk) bool { return d.Target.Dev == target })
		}
	} else {
		d, target := a.anySpare(func(d *disk) bool { return !d.template && d.owner == nil }), g.freeTarget()
		d.noSnapshot = a.chance(40)
		a.attached(g, target, d)
		var element libvirtxml.DomainDisk
		must(element.Unmarshal(diskXML(target, d.top, d.noSnapshot)))
		change = func(dom *libvirtxml.Domain) { dom.Devices.Disks = append(dom.Devices.Disks, element) }
	}
	a.tally.count("virsh.edit", a.define(g.home, a.definition(g.home, g).edited(change)))
	a.observe()
	a.mustStart(g)
	if a.chance(70) {
		a.stop(g)
	}
	if a.chance(30) { // while the other hosts still have the former definition
		a.backUp(g)
	}
}

// rename renames a guest on one host, where it may only appear to be shut off.
func (a *administrator) rename() {
	g := a.anyGuest()
	if hosts := a.definers(g); len(hosts) > 0 {
		host := pick(a, hosts)
		a.virsh(host, "domrename", a.definition(host, g).Name, a.newName("g"))
	}
}

func (a *administrator) save() {
	if g := a.runningGuest(); g.running {
		g.saved = a.run(g.home, "", "virsh", "managedsave", g.name)
		a.observe()
	}
}

func (a *administrator) virshMigrate() {
	if g := a.runningGuest(); g.running {
		if to := a.otherHost(g.home); to != a.failed {
			a.virsh(g.home, "migrate", "--live", "--persistent", g.name, a.URI(to))
		}
	}
}

// pushOverlay takes an external snapshot of one disk, and returns that disk.
func (a *administrator) pushOverlay(g *guest) *disk {
	target, d := a.anyDisk(g)
	if !g.running || d.noSnapshot {
		return d
	}
	overlay := Layer{Volume: a.newVolume()}
	a.lvcreate(g.home, overlay.Volume, d.content.size()+extent)
	args := []string{"snapshot-create-as", g.name, "--disk-only", "--no-metadata", "--diskspec", target + ",stype=block,file=" + overlay.Path()}
	for _, other := range keys(g.disks) {
		if other != target {
			args = append(args, "--diskspec", other+",snapshot=no")
		}
	}
	if !a.virsh(g.home, args...) {
		a.run(g.home, "", "lvchange", "-an", overlay.Volume)
	}
	return d
}

// layeredDisk returns a disk with a backing image, of a running guest. Without one, the chain is nil.
func (a *administrator) layeredDisk() (g *guest, target string, chain []Layer) {
	g = a.anyGuest()
	if g.home == a.failed {
		return g, "", nil
	}
	a.ensureSnapshot(g)
	if a.mustStart(g); !g.running {
		return g, "", nil
	}
	target, _ = a.anyDisk(g)
	chain, err := a.state.Chain(*a.current(g).Disk(target))
	if must(err); len(chain) < 2 {
		chain = nil
	}
	return g, target, chain
}

// blockCommit commits the top layer, unless that would destroy another disk. It may destroy snapshots.
func (a *administrator) blockCommit() {
	g, target, chain := a.layeredDisk()
	if chain == nil || len(a.dependents(chain[1].Volume)) > 1 {
		return
	}
	if size, _ := a.state.Size(chain[1]); size != g.disks[target].content.size() {
		return // QEMU cannot grow a device
	}
	if a.chance(70) {
		a.write(g)
	}
	if a.virsh(g.home, "blockcommit", g.name, target, "--active", "--shallow", "--pivot", "--wait") && a.chance(70) {
		a.write(g)
	}
	if a.chance(60) {
		a.stop(g)
	}
}

func (a *administrator) blockPull() {
	if g, target, chain := a.layeredDisk(); chain != nil {
		a.virsh(g.home, "blockpull", g.name, target, "--wait")
	}
}
