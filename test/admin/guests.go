package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// maxGuests and maxDisks bound the duration of a long sequence.
const (
	maxGuests = 4
	maxDisks  = 3
)

func guestActions() map[string]action {
	return map[string]action{
		"write":                 {14, func(a *administrator) { a.write(a.anyGuest()) }},
		api.KindGuestStart:      {3, (*administrator).startGuest},
		api.KindGuestStop:       {2, (*administrator).stopGuest},
		api.KindGuestMigrate:    {3, (*administrator).migrateGuest},
		api.KindGuestMove:       {2, (*administrator).moveGuest},
		api.KindGuestClone:      {1, (*administrator).cloneGuest},
		api.KindGuestDelete:     {2, (*administrator).deleteGuest},
		api.KindGuestRename:     {2, (*administrator).renameGuest},
		api.KindGuestSet:        {2, (*administrator).setGuest},
		rulesAction:             {2, (*administrator).placeGuests},
		api.KindGuestReboot:     {1, (*administrator).rebootGuest},
		limitsAction:            {2, (*administrator).limitGuest},
		api.KindGuestPause:      {1, (*administrator).pauseGuest},
		api.KindGuestResume:     {1, (*administrator).pauseGuest},
		api.KindGuestInsert:     {1, (*administrator).insertFile},
		api.KindGuestAttach:     {6, (*administrator).attach},
		api.KindGuestAddDisk:    {2, (*administrator).addDisk},
		api.KindGuestDetach:     {3, (*administrator).detach},
		api.KindGuestRegister:   {2, func(a *administrator) { a.register(a.anyGuest()) }},
		api.KindGuestUnregister: {2, func(a *administrator) { a.unregister(a.unprotectedGuest()) }},
		api.KindGuestResolve:    {1, (*administrator).resolve},
		api.KindGuestResetState: {1, (*administrator).resetState},
		api.KindHAEnable:        {1, func(a *administrator) { a.setRestart(a.registeredGuest(), true) }},
		api.KindHADisable:       {1, func(a *administrator) { a.setRestart(a.anyGuest(), false) }},
	}
}

func (a *administrator) setUp() {
	a.newGuest()
	a.newGuest()
	for host, h := range a.state.Hosts {
		a.old[host] = h.Defined
	}
	if a.chance(30) {
		a.register(a.latest)
	}
}

// newGuest defines a guest on one host, and usually on the others too.
// awkwardSuffix turns the name of a guest into one that a shell splits into that name and more, and that is also a pattern.
const awkwardSuffix = " $x;y*"

func (a *administrator) newGuest() {
	name := a.newName("g")
	if a.awkwardNames && len(a.guests)%2 == 1 {
		name = a.guests[len(a.guests)-1].name + awkwardSuffix
	}
	a.newNamedGuest(name)
}

func (a *administrator) newNamedGuest(name string) {
	g := &guest{name: name, home: a.anyHost(), disks: map[string]*disk{}, snapshots: map[string]snapshot{}}
	g.uuid = fmt.Sprintf("%s%012d", UUIDPrefix, a.serial)
	var doc string
	if len(a.Shapes) > 0 {
		doc = a.shapedXML(g, pick(a, a.Shapes))
	} else {
		doc = a.minimalXML(g)
	}
	for _, host := range a.liveHosts() {
		if (host == g.home || a.chance(85)) && !a.define(host, doc) {
			violated("a guest cannot be defined: %s on %s", g.name, host)
		}
	}
	a.guests, a.latest = append(a.guests, g), g
	a.observe()
}

// minimalXML gives a new guest one or two virtio disks, and returns its definition.
func (a *administrator) minimalXML(g *guest) string {
	disks, varied := "", len(a.guests) > 0 || a.hostile
	for len(g.disks) == 0 || len(g.disks) == 1 && varied && a.chance(40) {
		create := a.rawVolume
		if varied && a.chance(40) {
			create = a.createVolume
		}
		d, target := create(), g.freeTarget()
		if d == nil {
			violated("a volume cannot be created")
		}
		d.noSnapshot = len(g.disks) > 0 && a.chance(50)
		a.attached(g, target, d)
		disks += diskXML(target, d.top, d.noSnapshot)
	}
	return guestXML(g.name, g.uuid, disks)
}

// addGuest adds a guest that a command has defined.
func (a *administrator) addGuest(uuid, host string, contents map[string]content) {
	g := &guest{uuid: uuid, home: host, snapshots: map[string]snapshot{}}
	a.guests = append(a.guests, g)
	a.replaceDisks(g, contents)
}

// addCopy adds a clone or a restored copy.
func (a *administrator) addCopy(uuid, host string, registered bool, contents map[string]content) {
	a.addGuest(uuid, host, contents)
	added := a.guests[len(a.guests)-1]
	added.registered = registered
	a.acceptSeed(added)
}

// replaceDisks gives a guest new disks with the properties that its definition states.
func (a *administrator) replaceDisks(g *guest, contents map[string]content) {
	g.disks = map[string]*disk{}
	for target, c := range contents {
		g.disks[target] = &disk{content: c, owner: g}
		if dom := a.current(g); dom != nil && dom.Disk(target) != nil {
			g.disks[target].noSnapshot = dom.Disk(target).NoSnapshot
		}
	}
}

// trim removes the oldest surplus guest, unless a host would keep its definition.
func (a *administrator) trim() {
	i := slices.IndexFunc(a.guests, func(g *guest) bool { return g != a.latest })
	if len(a.guests) <= maxGuests || a.failed != "" {
		return
	}
	g := a.guests[i]
	a.mustStart(g)
	a.stop(g)
	a.remove(g)
	for host, all := range a.old {
		a.old[host] = slices.DeleteFunc(slices.Clone(all), func(d Domain) bool { return d.UUID == g.uuid })
	}
}

// runningGuest returns a guest that runs, unless a host is down.
func (a *administrator) runningGuest() *guest {
	g := a.anyGuest()
	if !g.running && a.chance(40) {
		a.startAnywhere(g)
	}
	a.mustStart(g)
	return g
}

// stoppedGuest returns a guest that is usually shut off.
func (a *administrator) stoppedGuest() *guest {
	g := a.anyGuest()
	if a.chance(90) {
		a.stop(g)
	}
	return g
}

// reachableGuest returns a guest whose current definition is known, for the steps whose result depends on it.
func (a *administrator) reachableGuest() *guest {
	g := a.anyGuest()
	if g.home == a.failed && !g.registered {
		a.recoverHost()
	}
	return g
}

// unprotectedGuest returns a guest that usually has no automatic restart.
func (a *administrator) unprotectedGuest() *guest {
	g := a.anyGuest()
	if g.restarts && a.chance(70) {
		a.setRestart(g, false)
	}
	return g
}

func (a *administrator) registeredGuest() *guest {
	g := a.anyGuest()
	if !g.registered {
		a.register(g)
	}
	return g
}

// write changes a block of each disk. A guest that it had to start is often stopped again.
func (a *administrator) write(g *guest) {
	wasRunning := g.running
	if !g.running && a.chance(30) {
		a.startAnywhere(g)
	}
	if a.mustStart(g); !g.running {
		return
	}
	a.writeBlocks(g, g.home, *a.current(g))
	a.tally.count("write", true)
	a.observe()
	if !wasRunning && a.chance(60) {
		a.stop(g)
	}
}

func (a *administrator) writeBlocks(g *guest, host string, dom Domain) {
	for _, target := range keys(g.disks) {
		if dom.Disk(target) == nil { // a command is detaching it
			continue
		}
		a.serial++
		c, value := []byte(g.disks[target].content), byte('a'+a.serial%26)
		n := a.random.IntN(len(c))
		a.driver.Write(host, dom.Name, target, int64(n)*mib+blockOffset, value)
		c[n] = value
		g.disks[target].content = content(c)
		a.Logf("    %s: %s writes to %s, which becomes %q", host, dom.Name, target, c)
	}
}

func (a *administrator) startGuest() {
	g := a.anyGuest()
	args := api.StartArgs{Guest: g.name}
	if a.chance(50) {
		args.On = a.anyHost()
	}
	if a.neutral(api.KindGuestStart, args) && !g.running {
		violated("guest.start succeeded, but the guest does not run: %s", g.name)
	}
}

func (a *administrator) stopGuest() {
	g := a.anyGuest()
	ran := g.running
	if ok := a.neutral(api.KindGuestStop, api.StopArgs{Guest: g.name, Force: true}); g.running && (ok || ran && a.failed == "") {
		violated("guest.stop did not stop a guest: %s", g.name)
	}
}

func (a *administrator) migrateGuest() {
	g := a.anyGuest()
	if a.chance(60) {
		a.mustStart(g)
	}
	args := api.MigrateArgs{Guest: g.name, To: a.otherHost(g.home), Offline: !g.running, Persistent: true, UndefineSource: a.chance(20)}
	if g.running && len(a.spare)%2 == 1 { // without another draw that would change the fixed sequences
		args.To = ""
	}
	command(a, api.KindGuestMigrate, args, func(r api.MoveResult, _ api.Command) { a.moved(g, cmp.Or(args.To, r.Host)) })
}

// moved notes that a guest is now on another host.
func (a *administrator) moved(g *guest, host string) {
	if dom := a.definition(host, g); dom != nil && !g.running && g.home == a.failed {
		a.adopt(g, dom)
	}
	g.home = host
}

func (a *administrator) moveGuest() {
	g := a.reachableGuest()
	_, d := a.anyDisk(g)
	args := api.GuestMoveArgs{Guest: g.name, ToVG: a.otherVG(d.top.Volume), Thin: a.chance(20), DeleteSource: a.failed == "" && a.chance(30)}
	if a.chance(25) {
		args = api.GuestMoveArgs{Guest: g.name, ToHost: a.otherHost(g.home)}
	}
	command(a, api.KindGuestMove, args, func(r api.MoveResult, c api.Command) {
		for _, moved := range r.Disks {
			if args.DeleteSource && a.state.Volumes[moved.From] == nil {
				delete(a.kept, moved.From)
			}
		}
		if a.rehome(g, c); args.ToHost != "" && a.definition(args.ToHost, g) != nil {
			a.moved(g, args.ToHost)
		}
	})
}

func (a *administrator) cloneGuest() {
	g := a.reachableGuest()
	args := api.CloneArgs{Guest: g.name, Name: a.newName("g"), Thin: a.chance(30)}
	want := g.contents()
	if len(g.snapshots) > 0 && a.chance(60) {
		args.Snapshot = pick(a, keys(g.snapshots))
		want = g.snapshots[args.Snapshot].contents
	} else {
		a.stop(g)
	}
	if len(a.guests)%2 == 0 {
		args.Networks = []string{"default"}
		args.IPs = []string{"192.0.2.11/24"}
		args.SSHKeys = []string{publicKey}
	}
	command(a, api.KindGuestClone, args, func(r api.CloneResult, _ api.Command) {
		a.addCopy(r.UUID, r.Host, r.Registered, want)
	})
	a.trim()
}

// isSeed reports whether a disk in the definition of a guest on a host is its cloud-init seed.
func (a *administrator) isSeed(host, uuid, target string) bool {
	defined := find(a.state.Hosts[host].Defined, uuid)
	if defined == nil {
		return false
	}
	var dom libvirtxml.Domain
	must(dom.Unmarshal(defined.XML))
	return slices.ContainsFunc(dom.Devices.Disks, func(d libvirtxml.DomainDisk) bool {
		return d.Target.Dev == target && d.Serial == "virtlvm-seed"
	})
}

// awakeGuest returns a reachable guest without a managed-save image, which would hide a change of its definition.
func (a *administrator) awakeGuest() *guest {
	g := a.reachableGuest()
	if g.saved {
		a.recoverHost()
		a.mustStart(g)
	}
	return g
}

func (a *administrator) spareFor(g *guest) *disk {
	return a.anySpare(func(d *disk) bool { return !d.template && (d.owner == nil || d.owner == g) })
}

// scope returns the options with which an attachment or a detachment lasts. They are the default for a registered guest, which
// is never transient.
func (a *administrator) scope(g *guest) (live, config bool) {
	if g.registered {
		return false, false
	}
	return g.running, true
}

func (a *administrator) attach() {
	g := a.awakeGuest()
	if len(g.disks) >= maxDisks {
		return
	}
	d := a.spareFor(g)
	args := api.AttachArgs{Guest: g.name, Volume: d.top.Volume, Target: g.freeTarget(), Format: d.top.Format}
	args.Live, args.Config = a.scope(g)
	if a.chance(30) {
		args.Bus = "virtio"
		args.AllowInUse = true // it changes nothing for a spare volume
	}
	command(a, api.KindGuestAttach, args, func(_ api.DiskResult, c api.Command) {
		a.rehome(g, c)
		a.attached(g, args.Target, d)
		d.noSnapshot = false
	})
}

func (a *administrator) addDisk() {
	g := a.awakeGuest()
	if len(g.disks) >= maxDisks {
		return
	}
	args := api.AddDiskArgs{Guest: g.name, Size: extent, Target: g.freeTarget(), VG: pick(a, []string{"", a.VGs[1]})}
	args.Unencrypted = len(g.disks) > 1
	command(a, api.KindGuestAddDisk, args, func(r api.DiskResult, c api.Command) {
		a.rehome(g, c)
		a.attached(g, args.Target, &disk{top: Layer{r.Volume, "qcow2"}, content: zeros(extent)})
	})
}

func (a *administrator) detach() {
	g := a.awakeGuest()
	if len(g.disks) < 2 {
		return
	}
	if !a.HotUnplug {
		a.stop(g)
	}
	args := api.DetachArgs{Guest: g.name, Disk: pick(a, keys(g.disks)[1:])}
	args.Live, args.Config = a.scope(g)
	command(a, api.KindGuestDetach, args, func(_ api.DiskResult, c api.Command) {
		a.rehome(g, c)
		a.detached(g, args.Disk)
	})
}

func (a *administrator) register(g *guest) {
	command(a, api.KindGuestRegister, api.RegisterArgs{Guest: g.name}, func(_ struct{}, c api.Command) {
		if dom := a.definition(c.Executor, g); dom != nil && g.home == a.failed {
			a.adopt(g, dom)
		}
		g.registered = true
	})
}

func (a *administrator) unregister(g *guest) bool {
	return command(a, api.KindGuestUnregister, api.RegisterArgs{Guest: g.name}, func(_ struct{}, c api.Command) {
		if g.registered {
			a.rehome(g, c)
		}
		g.registered = false
	})
}

func (a *administrator) setRestart(g *guest, on bool) {
	kind, args := api.KindHADisable, api.HAArgs{Guest: g.name}
	if on {
		kind, args.Apart = api.KindHAEnable, new("all")
	}
	command(a, kind, args, func(struct{}, api.Command) { g.restarts = on })
}

// resetState first gives the guest a TPM.
func (a *administrator) resetState() {
	g := a.awakeGuest()
	if a.stop(g); a.current(g) != nil && !strings.Contains(a.current(g).XML, "<tpm") {
		a.define(g.home, a.current(g).edited(func(d *libvirtxml.Domain) {
			d.Devices.TPMs = []libvirtxml.DomainTPM{{Model: "tpm-tis", Backend: &libvirtxml.DomainTPMBackend{Emulator: &libvirtxml.DomainTPMBackendEmulator{Version: "2.0"}}}}
		}))
		a.observe()
	}
	a.neutral(api.KindGuestResetState, api.ResetStateArgs{Guest: g.name, TPM: true})
}

// resolve edits a definition on two hosts at once, and keeps one version.
func (a *administrator) resolve() {
	g := a.registeredGuest()
	hosts := a.definers(g)
	for _, host := range hosts {
		a.retitle(host, g)
	}
	a.observe()
	a.neutral(api.KindGuestResolve, api.ResolveEditArgs{Guest: g.name, Keep: pick(a, append(hosts, api.KeepStored))})
}
