package admin

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
)

// The model of a hostile day leaves out these drives.
const (
	mediumTarget = "sda"
	sharedTarget = "sdb"
)

// setUp creates running guests. The first has automatic restart, and so have most others.
func (d day) setUp(guests int) {
	d.hostile = true
	var shared *disk
	if d.chance(25) {
		shared = d.rawVolume()
		delete(d.spare, shared.top.Volume)
	}
	for i := range guests {
		d.newGuest()
		g := d.latest
		d.addDrives(g, shared)
		d.write(g)
		for range d.random.IntN(5) - 2 {
			d.createSnapshot(g)
			d.write(g)
		}
		if d.mustStart(g); i == 0 || d.chance(75) {
			d.register(g)
			if d.setRestart(g, true); !g.restarts {
				violated("automatic restart cannot be enabled: %s", g.name)
			}
		}
	}
}

func (d day) addDrives(g *guest, shared *disk) {
	drives := ""
	if shared != nil {
		drives = strings.NewReplacer("virtio", "scsi", "</disk>", "<shareable/></disk>").Replace(diskXML(sharedTarget, shared.top, false))
	}
	if d.chance(30) {
		medium := d.rawVolume().top
		g.medium = medium.Volume
		delete(d.spare, g.medium)
		drives += strings.NewReplacer("virtio", "scsi", "'disk'", "'cdrom'", "</disk>", "<readonly/></disk>").Replace(diskXML(mediumTarget, medium, false))
	}
	doc := strings.Replace(d.current(g).XML, "</devices>", drives+"</devices>", 1)
	for _, host := range d.liveHosts() {
		d.define(host, doc)
	}
	d.observe()
}

// errData marks the violations that follow reports.
var errData = errors.New("invariant")

// follow is check for a hostile day. It verifies the names and the data of the running guests, and updates the model.
func (a *administrator) follow() {
	names := map[string]string{}
	for _, h := range a.state.Hosts {
		for _, dom := range h.Defined {
			if other := names[dom.Name]; other != "" && other != dom.UUID && !a.lostHost {
				violated("%w: two guests are named %s", errData, dom.Name)
			}
			names[dom.Name] = dom.UUID
		}
	}
	maps.DeleteFunc(a.spare, func(name string, _ *disk) bool { return a.state.Volumes[name] == nil })
	for _, g := range a.guests {
		hosts := slices.DeleteFunc(a.liveHosts(), func(h string) bool { dom := find(a.state.Hosts[h].Running, g.uuid); return dom == nil || dom.Paused })
		if g.running = len(hosts) > 0; len(hosts) > 1 {
			violated("%w: %s runs on %v", errData, g.name, hosts)
		}
		if g.running || a.current(g) == nil {
			g.home = cmp.Or(slices.Concat(hosts, a.definers(g), []string{g.home})...)
		}
		if dom := a.current(g); dom != nil {
			g.name = dom.Name
			a.followDisks(g, dom)
		}
	}
}

func (a *administrator) followDisks(g *guest, dom *Domain) {
	if g.running {
		maps.DeleteFunc(g.disks, func(target string, _ *disk) bool { return dom.Disk(target) == nil })
	}
	for _, d := range dom.Disks {
		model := g.disks[d.Target]
		if model != nil {
			model.top = d.Layers[0]
		}
		if !g.running || d.Target == mediumTarget || d.Target == sharedTarget {
			continue
		}
		got, err := a.state.read(d)
		if err != nil {
			violated("%w: cannot read %s of %s: %w", errData, d.Target, g.name, err)
		}
		if model != nil && !g.rewritten && !strings.HasPrefix(string(got), string(model.content[:min(len(got), len(model.content))])) { // it may have been resized
			violated("%w: an acknowledged write is lost: %s of %s reads %q from %v, want %q", errData, d.Target, g.name, got, d.Layers, model.content)
		}
		a.attached(g, d.Target, &disk{top: d.Layers[0], content: got, noSnapshot: d.NoSnapshot})
	}
}
