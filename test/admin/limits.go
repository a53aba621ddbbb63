package admin

import (
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

const limitsAction = "guest.limits"

// limitGuest sets or removes the limits, which later steps then meet, and checks that each disk has them.
func (a *administrator) limitGuest() {
	g := a.awakeGuest()
	limit := api.DiskLimit{}
	if a.chance(80) {
		limit.IOPS = int64(100_000 + a.random.IntN(1000))
	}
	args := api.GuestSetArgs{Guest: g.name, LimitChange: api.LimitChange{DiskLimit: &limit, CPUWeight: new(pick(a, []int{0, 50, 200}))}}
	isSet := command(a, api.KindGuestSet, args, func(_ api.GuestSetResult, c api.Command) {
		dom := a.definition(c.Executor, g)
		if dom == nil || limit.IOPS == 0 || a.hostile {
			return
		}
		disks := slices.DeleteFunc(slices.Clone(dom.Disks), func(d Disk) bool { return len(d.Layers) == 0 })
		if limited := strings.Count(dom.XML, fmt.Sprint("<total_iops_sec>", limit.IOPS, "<")); limited != len(disks) {
			violated("a disk limit does not cover all disks: %d of %d in %s", limited, len(disks), g.name)
		}
	})
	a.tally.count(limitsAction, isSet)
}

// pauseGuest pauses a guest and resumes it.
func (a *administrator) pauseGuest() {
	g := a.runningGuest()
	args := api.PauseArgs{Guest: g.name}
	isPaused := func() bool { return a.current(g) != nil && a.current(g).Paused }

	g.mayBePaused = true
	if !a.neutral(api.KindGuestPause, args) {
		return
	}
	if !isPaused() {
		violated("guest.pause succeeded, but the guest runs: %s", g.name)
	}
	if !a.neutral(api.KindGuestResume, args) || isPaused() {
		violated("guest.resume left a guest paused: %s", g.name)
	}
	g.mayBePaused = false
}

// endPause resumes a guest that a hostile round may have left paused.
func (d day) endPause(g *guest) {
	if g.mayBePaused && !g.running {
		d.neutral(api.KindGuestResume, api.PauseArgs{Guest: g.name})
	}
}

// insertFile gives a guest that virtlvm has created a medium, ejects it, and deletes the copy.
func (a *administrator) insertFile() {
	if len(a.files) == 0 {
		a.export()
	}
	hasDrive := func(g *guest) bool { return a.current(g) != nil && strings.Contains(a.current(g).XML, spareDrive) }
	g := a.awakeGuest()
	if !hasDrive(g) {
		a.createGuest()
		g = a.latest
	}
	if len(a.files) == 0 || !hasDrive(g) {
		return
	}

	var copied string
	args := api.InsertArgs{Guest: g.name, File: pick(a, a.files).path, VG: pick(a, []string{"", a.VGs[1]})}
	isInserted := command(a, api.KindGuestInsert, args, func(r api.DiskResult, _ api.Command) {
		copied = r.Volume
		a.foreign[copied] = true // it goes with the guest
		if r.Target != spareDrive {
			violated("a medium went into another drive than the empty one: %s of %s", r.Target, g.name)
		}
	})
	if isInserted && a.neutral(api.KindGuestDetach, api.DetachArgs{Guest: g.name, Disk: spareDrive}) {
		a.neutral(api.KindVolumeDelete, api.DeleteArgs{Volume: copied})
	}
}
