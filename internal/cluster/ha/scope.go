package ha

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
)

// Scope says how much of an overview its caller needs. The zero value asks for everything.
type Scope struct {
	// Guest is the name or UUID of the only guest, unless it is empty. Only its record and those of its groups are read again.
	Guest string
	// Brief takes all records as this host knows them, and omits the restart status.
	Brief bool
}

// selection tells whether a registered guest has a row.
type selection func(registration.Entry) bool

// selection includes the guests that the hosts have reported, whose records can have another name.
func (s Scope) selection(reported guestViews) selection {
	filter := api.GuestFilter{Guest: s.Guest}
	return func(e registration.Entry) bool { return filter.Names(e.Name, e.UUID) || reported[e.UUID] != nil }
}

// read returns the host tables, and then reads the records that the scope needs. A VG for which either fails is absent.
func (s Scope) read(ctx context.Context, r Records, selects selection) tables {
	isAny := func(registration.Entry) bool { return true }
	if s.Guest == "" || s.Brief {
		return readTables(ctx, r, isAny, !s.Brief)
	}
	if !slices.ContainsFunc(r.Entries(), selects) {
		return nil
	}

	t := readTables(ctx, r, isAny, false)
	t.reread(ctx, r, selects)
	own := slices.DeleteFunc(r.Entries(), func(e registration.Entry) bool { return !selects(e) })
	t.reread(ctx, r, func(e registration.Entry) bool {
		return !selects(e) && slices.ContainsFunc(own, func(other registration.Entry) bool { return shareGroup(e.Rules(), other.Rules()) })
	})
	return t
}

func shareGroup(a, b api.PlacementRules) bool {
	areApart := a.Apart != "" && a.Apart == b.Apart
	areTogether := a.Together != "" && a.Together == b.Together
	return areApart || areTogether
}

// reread reads some records again, and drops the table of a VG that does not respond.
func (t tables) reread(ctx context.Context, r Records, selects selection) {
	byVG := map[string][]string{}
	for _, e := range r.Entries() {
		if t[e.Volume.VG] != nil && selects(e) {
			byVG[e.Volume.VG] = append(byVG[e.Volume.VG], e.UUID)
		}
	}
	for vg, uuids := range byVG {
		if err := r.Reread(ctx, vg, uuids...); err != nil {
			tolerate.Log(ctx, "read the records of "+vg, err) // its guests are unknown
			delete(t, vg)
		}
	}
}

// hostsOfProtected returns the hosts whose failure a forecast must rehearse for the rows of an overview.
func hostsOfProtected(guests guestViews, entries []registration.Entry) (hosts []string) {
	for _, e := range entries {
		if g := guests[e.UUID]; g != nil && g.HA != nil && g.HA.State == string(registration.Protected) {
			hosts = append(hosts, e.Guest.Run.Host.Name)
		}
	}
	return api.SortedSet(hosts)
}
