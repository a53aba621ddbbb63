package ha

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
)

// Change is what a command would do to the guests and the hosts.
type Change struct {
	Moves []Move
	// Drained is a host that leaves the placement, and Restored one that returns to it.
	Drained, Restored string
	// Edit changes a copy of the record of the guest with the UUID Edited. Only the record and its policy are copied.
	Edited string
	Edit   func(*registration.Guest)
	// Created is the record that a new guest would have.
	Created *registration.Entry
	// Overcommit is the new ratio of the memory that guests may have to that of their host, or 0.
	Overcommit float64
}

// Move is a guest, registered or not, that gives up memory on one host and takes it on another. Either host may be empty. Both are the
// same for a guest that grows.
type Move struct {
	placement.Resident
	From, To string
}

// WarnOfChange warns of the HA guests that a change would leave unprotected, unless they are so already.
func WarnOfChange(ctx context.Context, r Records, survey Surveyor, change Change) {
	if !slices.ContainsFunc(change.records(outlook{entries: r.Entries()}), isProtected) {
		return
	}
	ctx = placement.MayRepeat(ctx)
	type key struct{}
	present, _ := view.ReadInBatch(ctx, key{}, func() (outlook, error) { return readPresent(ctx, r, survey), nil }) //nolint:errcheck // none

	present.tables = change.tables(ctx, r, present.tables)
	after := ask(ctx, change.records(present), present.tables, survey, slices.Collect(maps.Keys(present.silence)))
	fates := change.applyTo(after).forecast().Fates
	before := lazy.Value(func() map[string]Fate { return present.withLoads(change.unclaimed).forecast().byGuest() })
	for _, host := range slices.Sorted(maps.Keys(fates)) {
		lost := slices.DeleteFunc(fates[host], func(f Fate) bool { return !f.Fails() || before()[f.UUID].Fails() })
		if len(lost) == 0 {
			continue
		}
		var names []string
		for _, fate := range lost {
			names = append(names, fate.Guest)
		}
		api.Warn(ctx, api.WarnPlacement, host, "this leaves %s unprotected: if %s fails, %s", someOf(names), host, lost[0])
	}
}

// readPresent returns the cluster before a change. The previews of a batch share it, so it is read-only.
func readPresent(ctx context.Context, r Records, survey Surveyor) outlook {
	t := readTables(ctx, r, func(registration.Entry) bool { return true }, true)
	return ask(ctx, r.Entries(), t, survey, nil)
}

// tables adds the host table of a new guest that is the first with a record in its VG.
func (c Change) tables(ctx context.Context, r Records, present tables) tables {
	if c.Created == nil || present[c.Created.Volume.VG] != nil {
		return present
	}
	table, err := r.Hosts(ctx, c.Created.Volume.VG)
	tolerate.Log(ctx, "read the hosts of "+c.Created.Volume.VG, err) // the guest is then unknown
	all := maps.Clone(present)
	all[c.Created.Volume.VG] = table
	return all
}

// records returns the entries after the change.
func (c Change) records(o outlook) []registration.Entry {
	destinations := map[string]string{}
	for _, m := range c.Moves {
		destinations[m.UUID] = m.To
	}
	entries := slices.Clone(o.entries)
	if c.Created != nil {
		entries = append(entries, *c.Created)
	}
	for i, e := range entries {
		if e.Guest == nil {
			continue
		}
		if host := destinations[e.UUID]; host != "" && host != e.Guest.Run.RunsOn() {
			entries[i] = o.tables.runningOn(e, host)
		}
		if e.UUID == c.Edited {
			record := *entries[i].Guest
			if record.HA != nil {
				record.HA = new(*record.HA)
			}
			c.Edit(&record)
			if record.Definition.XML != e.Guest.Definition.XML {
				record.Definition.Digest = fmt.Sprintf("%x", sha256.Sum256([]byte(record.Definition.XML)))
			}
			entries[i].Guest = &record
		}
	}
	return entries
}

// applyTo returns an outlook with the verdicts after the change. It takes over the maps of o.
func (c Change) applyTo(o outlook) outlook {
	o = o.withLoads(c.load)
	if c.Restored != "" { // its verdicts only say that it is drained
		delete(o.answers, c.Restored)
		o.silence[c.Restored] = "it is being restored"
	}
	if c.Drained != "" { // whether or not it has answered
		delete(o.silence, c.Drained)
		o.answers[c.Drained] = slices.Repeat([]placement.Fit{{Problems: []string{"it is drained"}}}, len(o.index))
	}
	return o
}

// unclaimed returns the load of a host before the change. The command may have claimed its destinations already.
func (c Change) unclaimed(_ string, load placement.Load) placement.Load {
	load.Arriving = slices.DeleteFunc(slices.Clone(load.Arriving), func(g placement.Resident) bool {
		return slices.ContainsFunc(c.Moves, func(m Move) bool { return m.UUID == g.UUID })
	})
	return load
}

// load returns the load of a host after the change.
func (c Change) load(host string, load placement.Load) placement.Load {
	load = c.unclaimed(host, load)
	if c.Overcommit != 0 {
		load = load.AtRatio(c.Overcommit)
	}
	for _, m := range c.Moves {
		if m.From == host || m.To == host {
			load = load.Without(m.UUID)
		}
		if m.To == host {
			load = load.With(m.Resident)
		}
	}
	return load
}
