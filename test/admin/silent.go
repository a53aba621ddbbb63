package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// On a silent day, one host answers no other, but keeps its storage. Its administrator starts and defines guests with virsh, in the
// middle of the deletions, prunes and restores of the others.

// SilentDriver is a HostileDriver that can cut a host off from the others.
type SilentDriver interface {
	HostileDriver
	// Silence cuts a host off once it has published its profile, or reconnects all if it is empty.
	Silence(host string)
	// Race submits a command, and holds it up for meddle at a point. There is one before and one after each change that its host
	// makes. They count from 1.
	Race(r Request, point int, meddle func()) api.Command
}

// Names in a Tally of silent days.
const (
	BesideSilence = "command beside silence"
	SilentStarts  = "start on a silent host"
)

// silentDay is the state of a round on a silent day.
type silentDay struct {
	day
	driver        SilentDriver
	silent, asker string
	g             *guest
	// bystanders are the unregistered guests that only the silent host defines, with the volume of each.
	bystanders map[string]string
}

// SilentDay runs three commands beside a silent host, and returns the first violation.
func SilentDay(driver SilentDriver, site Site, seed uint64, tally Tally) error {
	d := newDay(driver, site, seed, tally)
	return attempt(func() {
		d.setUp(2)
		d.lostHost = true // both sides may take a name
		for _, g := range d.guests {
			d.register(g)
		}
		for round := 0; round < 3 && len(d.guests) > 0; round++ {
			s := silentDay{day: d, driver: driver, silent: d.anyHost(), g: pick(d.administrator, d.guests), bystanders: map[string]string{}}
			s.asker = d.otherHost(s.silent)
			s.round()
		}
	})
}

func (s silentDay) round() {
	g := s.g
	r := s.prepare()
	if r.Kind == api.KindGuestDelete || r.Kind == api.KindBackupRestore || s.chance(70) {
		s.stop(g)
	}
	if r.Kind == api.KindGuestDelete && s.chance(50) {
		s.defineBystander(s.newName("b"), g.disks["vda"].top)
	}
	s.driver.Wait(time.Minute) // its profile is renewed
	s.observe()

	s.Logf("  %s falls silent", s.silent)
	s.driver.Silence(s.silent)
	if s.chance(40) {
		s.spareUnseenGuest()
	}
	s.race(r)

	s.Logf("  %s answers again", s.silent)
	s.driver.Silence("")
	s.checkBystanders()
	s.checkFollows()
}

// prepare gives the guest something to destroy, and returns the command for that.
func (s silentDay) prepare() Request {
	g := s.g
	s.latest = g
	request := func(kind string, args any) Request { return Request{Host: s.asker, Kind: kind, Args: args, guest: g} }
	switch s.random.IntN(6) {
	case 0:
		return request(api.KindGuestDelete, api.GuestDeleteArgs{Guest: g.name})
	case 1:
		name := s.newName("s")
		s.neutral(api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: g.name, Name: name})
		s.write(g)
		return request(api.KindSnapshotDelete, api.GuestSnapshotArgs{Guest: g.name, Name: name})
	case 2:
		s.neutral(api.KindBackupCreate, api.BackupCreateArgs{Guest: g.name, Dir: s.Dir})
		s.write(g)
		return request(api.KindBackupRestore, api.BackupRestoreArgs{Guest: g.name})
	case 3:
		s.stop(g)
		return request(api.KindGuestClone, api.CloneArgs{Guest: g.name, Name: s.newName("c")})
	}
	s.neutral(api.KindGuestMove, api.GuestMoveArgs{Guest: g.name, ToVG: s.otherVG(g.disks["vda"].top.Volume)})
	return request(api.KindVolumePrune, api.PruneArgs{Guest: g.name})
}

func (s silentDay) defineBystander(name string, disk Layer) {
	s.serial++
	if s.define(s.silent, guestXML(name, fmt.Sprintf("%s%012d", UUIDPrefix, s.serial), diskXML("vda", disk, false))) {
		s.bystanders[name] = disk.Volume
	}
}

// spareUnseenGuest tries to delete the disk of a guest that the silent host has defined since its last profile.
func (s silentDay) spareUnseenGuest() {
	disk := s.rawVolume().top
	s.defineBystander(s.newName("b"), disk)
	c := s.driver.Submit(s.asker, api.KindVolumeDelete, api.DeleteArgs{Volume: disk.Volume})
	s.Logf("    %s: %s %s: %s", s.asker, api.KindVolumeDelete, disk.Volume, cmp.Or(c.Error, c.Outcome))
}

// race runs a command, and lets the silent host start its guest at some point.
func (s silentDay) race(r Request) {
	g := s.g
	before := s.state.Volumes
	isBlocked := g.running && g.home == s.silent
	var inUse []string // the volumes that existed when the guest started there, if it still runs
	hasRun := false
	g.rewritten = rewrites(r)

	c := s.driver.Race(r, s.random.IntN(1+s.random.IntN(24)), func() {
		if clone, isClone := r.Args.(api.CloneArgs); isClone && s.chance(50) {
			s.defineBystander(clone.Name, Layer{s.VGs[0] + "/absent", "raw"})
		}
		if g.running {
			return
		}
		hasRun = s.virsh(s.silent, "start", g.name)
		s.tally.count(SilentStarts, hasRun)
		if !hasRun {
			return
		}
		s.writeBlocks(g, s.silent, *s.current(g))
		if s.chance(30) {
			s.stop(g)
			return
		}
		g.rewritten = false
		inUse = slices.DeleteFunc(keys(s.state.Volumes), func(name string) bool { return before[name] == nil })
	})
	s.Logf("    %s: %s %+v: %s", r.Host, r.Kind, r.Args, cmp.Or(c.Error, c.Outcome, c.State))
	s.tally.count(BesideSilence, c.Outcome != "")
	s.observe()

	for _, name := range inUse {
		if s.state.Volumes[name] == nil {
			violated("a volume was removed while its guest ran on the silent host: %s of %s", name, g.name)
		}
	}
	if c.Error == "" && c.Finished.IsZero() {
		violated("a command waits for the silent host: %s is %s: %s", r.Kind, c.State, c.Why)
	}
	if !isBlocked && !hasRun && strings.Contains(c.Error, "cannot ask "+s.silent) {
		violated("a silent host has blocked a command that does not need it: %s", c.Error)
	}
	if r.Kind == api.KindGuestDelete && c.Outcome != "" {
		s.guests = slices.DeleteFunc(s.guests, func(other *guest) bool { return other == g })
		s.deleted = append(s.deleted, g)
	}
}

// checkBystanders verifies that the guests of the silent host have kept their definitions and volumes, and then removes them.
func (s silentDay) checkBystanders() {
	s.driver.Wait(2 * time.Minute)
	s.observe()
	for _, name := range keys(s.bystanders) {
		volume := s.bystanders[name]
		if s.state.Volumes[volume] == nil && !strings.HasSuffix(volume, "/absent") {
			violated("a guest of the silent host has lost its disk: %s of %s", volume, name)
		}
		isBystander := func(dom Domain) bool { return dom.Name == name && strings.HasPrefix(dom.UUID, UUIDPrefix) }
		if !slices.ContainsFunc(s.state.Hosts[s.silent].Defined, isBystander) {
			violated("a guest of the silent host has lost its definition: %s", name)
		}
		s.virsh(s.silent, "undefine", name)
	}
}

// checkFollows verifies that the host which was silent runs each guest with its current data, and defines no deleted one.
func (s silentDay) checkFollows() {
	for _, g := range s.deleted {
		s.checkDeleted(g)
	}
	if !slices.Contains(s.guests, s.g) {
		return
	}
	for _, host := range []string{s.silent, s.asker} {
		s.stop(s.g)
		s.start(s.g, host)
		s.g.rewritten = false
		s.writeBlocks(s.g, host, *s.current(s.g))
	}
}
