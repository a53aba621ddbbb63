package ha

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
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
}

// Move is a guest, registered or not, that gives up memory on one host and takes it on another. Either host may be empty.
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
	before, _ := view.ReadInBatch(ctx, key{}, func() (present, error) { return readPresent(ctx, r, survey), nil }) //nolint:errcheck // none

	after := ask(ctx, change.records(before.outlook), before.tables, survey, slices.Collect(maps.Keys(before.silence)))
	change.applyTo(after)
	fates := after.forecast().Fates
	for _, host := range slices.Sorted(maps.Keys(fates)) {
		lost := slices.DeleteFunc(fates[host], func(f Fate) bool { return !f.Fails() || before.fates[f.UUID].Fails() })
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

// present is the cluster before a change. The previews of a batch share it, so it is read-only.
type present struct {
	outlook
	fates map[string]Fate // by UUID
}

func readPresent(ctx context.Context, r Records, survey Surveyor) present {
	t := readTables(ctx, r, func(registration.Entry) bool { return true }, true)
	o := ask(ctx, r.Entries(), t, survey, nil)
	return present{o, o.forecast().byGuest()}
}

// records returns the entries after the change.
func (c Change) records(o outlook) []registration.Entry {
	destinations := map[string]string{}
	for _, m := range c.Moves {
		destinations[m.UUID] = m.To
	}
	entries := slices.Clone(o.entries)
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

// applyTo changes the verdicts of the hosts.
func (c Change) applyTo(o outlook) {
	if c.Restored != "" { // its verdicts only say that it is drained
		delete(o.answers, c.Restored)
		o.silence[c.Restored] = "it is being restored"
	}
	for i := range o.answers[c.Drained] {
		o.answers[c.Drained][i].Problems = []string{"it is drained"}
	}
	for _, m := range c.Moves {
		shift(o.answers[m.From], m.Resident, -m.Memory)
		shift(o.answers[m.To], m.Resident, m.Memory)
	}
}

// shift adds to the memory of a guest in the verdicts of a host.
func shift(fits []placement.Fit, g placement.Resident, bytes int64) {
	for i := range fits {
		fit := &fits[i]
		if fit.Huge != g.Huge {
			continue
		}
		fit.Assigned += bytes
		fit.Free -= bytes
		if fit.UUID == g.UUID {
			fit.Own = max(fit.Own+bytes, 0)
		}
	}
}
