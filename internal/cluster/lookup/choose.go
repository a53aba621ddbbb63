package lookup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/inventory"
)

// pick makes the first matching copy the current one, and reports whether there is one.
func (g *Guest) pick(origin Origin, among []Copy, matches func(Copy) bool) bool {
	i := slices.IndexFunc(among, matches)
	if i < 0 {
		return false
	}
	g.Copy = among[i]
	g.Origin = origin
	return true
}

// pickActive selects the host that runs the guest or has its managed-save image.
func (g *Guest) pickActive() bool {
	if i := slices.IndexFunc(g.Copies, func(c Copy) bool { return c.Saved }); i >= 0 {
		g.SavedOn = g.Copies[i].Host
	}
	return g.pick(OriginRunning, g.Copies, func(c Copy) bool { return c.Running() && c.State != api.Unknown }) ||
		g.pick(OriginRunning, g.Copies, Copy.Running) ||
		g.pick(OriginSaved, g.Copies, func(c Copy) bool { return c.Saved })
}

// pickRegistered prefers this host among the idle copies of a registered guest.
func (g *Guest) pickRegistered(here string) {
	if g.pickActive() || g.pick(OriginRecord, g.Copies, func(c Copy) bool { return c.Host == here }) {
		return
	}
	g.pick(OriginRecord, g.Copies, func(Copy) bool { return true })
}

// chooseRegistered selects a copy of a registered guest. All hosts that answered have just read the record.
func (l Lookup) chooseRegistered(ctx context.Context, g *Guest, e registration.Entry) {
	g.pickRegistered(l.Name)
	g.Registered = true
	if !g.Running() {
		g.unrefreshed = l.Registry.Refresh(ctx, g.UUID)
	}
	e, _ = l.registration(e.UUID)
	if e.Guest == nil {
		return
	}
	if _, answered := g.On(e.Guest.Run.SavedOn()); !answered {
		g.SavedOn = cmp.Or(e.Guest.Run.SavedOn(), g.SavedOn)
	}
	editor, unstored := e.Volume.HasTagOf(model.TagEdited)
	conflicts := e.Guest.ConflictHosts()
	switch {
	case len(conflicts) > 0:
		g.dispute = "it has conflicting edits from " + strings.Join(conflicts, " and ")
	case unstored:
		g.dispute = "its record lacks an edit from " + editor
	}
}

// choose selects the current copy of a guest that is not registered.
func (l Lookup) choose(ctx context.Context, g *Guest) {
	if g.pickActive() {
		return
	}
	candidates := slices.Clone(g.Copies)
	var unchecked map[string]error
	if disagree(candidates) {
		candidates, unchecked = l.withoutOutdated(ctx, candidates)
	}
	slices.SortStableFunc(candidates, func(a, b Copy) int { return cmp.Or(b.LastRun.Compare(a.LastRun), b.Modified.Compare(a.Modified)) })
	g.Copy = candidates[0]
	g.Origin = OriginLastRun
	if len(g.Hosts.Silent) > 0 {
		g.holder, g.holderUnread = l.lastHolder(ctx, g.Copy)
	}
	if err := unchecked[g.Host]; err != nil && !l.leftToItsHost(g, err) {
		g.unverified = true
		g.repair = "make the volume readable on " + l.Name
		g.dispute = fmt.Sprintf("its copies differ, and the one on %s may be outdated (%v)", g.Host, err)
		return
	}
	stateDiffers := slices.ContainsFunc(candidates, func(c Copy) bool { return !maps.Equal(c.StateFiles, g.StateFiles) })
	choiceMatters := stateDiffers || disagree(candidates)
	if g.RunUnreadable != "" && choiceMatters {
		g.unverified = true
		g.dispute = fmt.Sprintf("its copies differ, and %s cannot tell when it last ran there (%s)", g.Host, g.RunUnreadable)
	}
	if !g.LastRun.IsZero() {
		return
	}
	g.Origin = OriginDefinition
	if disagree(candidates) {
		g.dispute = "the disks in its definitions differ, and no host has recorded a run of it"
		return
	}
	if stateDiffers {
		l.chooseByLease(ctx, g, candidates)
	}
}

// chooseByLease selects the host that last locked the disks. Different state files prove a run, which only the lease remembers.
func (l Lookup) chooseByLease(ctx context.Context, g *Guest, candidates []Copy) {
	holder, err := l.lastHolder(ctx, g.Copy)
	if err != nil {
		g.dispute = fmt.Sprintf("its NVRAM or TPM state differs between hosts, and it is unknown where it last ran (%v)", err)
		return
	}
	g.pick(OriginLastRun, candidates, func(c Copy) bool { return c.Host == holder && len(c.StateFiles) > 0 })
}

// leftToItsHost reports whether only the host of the chosen copy needs to check a volume that this host could not. The VG
// may be local to that host, and a command runs there unless this host's copy has the same disks.
func (l Lookup) leftToItsHost(g *Guest, lookupErr error) bool {
	local, defined := g.On(l.Name)
	mayRunHere := defined && len(differences(local, g.Copy)) == 0
	return inventory.IsMissingVG(lookupErr) && !mayRunHere
}

func disagree(copies []Copy) bool {
	return slices.ContainsFunc(copies, func(a Copy) bool {
		return slices.ContainsFunc(copies, func(b Copy) bool { return len(differences(a, b)) > 0 })
	})
}
