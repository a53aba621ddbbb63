package lookup

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
	"virtlvm/internal/registration"
)

// pick makes the first matching copy the current one, and reports whether there is one.
func (g *Guest) pick(origin Origin, among []Copy, matches func(Copy) bool) bool {
	i := slices.IndexFunc(among, matches)
	if i >= 0 {
		g.Copy, g.Origin = among[i], origin
	}
	return i >= 0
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

// chooseRegistered selects a copy of a registered guest. All hosts that answered have just read the record.
func (l Lookup) chooseRegistered(ctx context.Context, g *Guest, e registration.Entry) {
	_ = g.pickActive() || g.pick(OriginRecord, g.Copies, func(c Copy) bool { return c.Host == l.Name }) ||
		g.pick(OriginRecord, g.Copies, func(Copy) bool { return true })
	if g.Registered = true; !g.Running() {
		g.unrefreshed = l.Registry.Refresh(ctx, g.UUID)
	}
	if e, _ = l.registration(e.UUID); e.Guest == nil {
		return
	}
	if _, answered := g.On(e.Guest.Run.SavedOn()); !answered {
		g.SavedOn = cmp.Or(e.Guest.Run.SavedOn(), g.SavedOn)
	}
	editor, unstored := e.Volume.HasTagOf(model.TagEdited)
	switch conflicts := e.Guest.ConflictHosts(); {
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
	if disagree(candidates) {
		if valid := slices.DeleteFunc(slices.Clone(candidates), func(c Copy) bool { return l.Outdated(ctx, c) }); len(valid) > 0 {
			candidates = valid
		}
	}
	slices.SortStableFunc(candidates, func(a, b Copy) int {
		if order := b.LastRun.Compare(a.LastRun); order != 0 {
			return order
		}
		return b.Modified.Compare(a.Modified)
	})
	g.Copy, g.Origin = candidates[0], OriginLastRun
	alike := !slices.ContainsFunc(candidates[1:], func(c Copy) bool { return !c.same(g.Copy) })
	if len(g.Hosts.Silent) > 0 || g.LastRun.IsZero() && !alike {
		g.holder = l.lastHolder(ctx, g.Copy)
	}
	// The lease also knows the runs from before an upgrade, but a command that reads the disk overwrites it.
	if !g.LastRun.IsZero() || g.pick(OriginLastRun, candidates, func(c Copy) bool { return c.Host == g.holder && c.described() }) {
		return
	}
	if g.Origin = OriginDefinition; disagree(candidates) {
		g.dispute = "the disks in its definitions differ, and it has run with none of them"
	}
}

func disagree(copies []Copy) bool {
	return slices.ContainsFunc(copies, func(a Copy) bool {
		return slices.ContainsFunc(copies, func(b Copy) bool { return len(differences(a, b)) > 0 })
	})
}
