package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
)

var rosterSection = record.Section[roster]{
	Document: model.SectionShutdown, What: "list of stopped guests",
	New:   func(record.Record) *roster { return &roster{1, map[string]stoppedGuest{}} },
	Empty: func(r *roster) bool { return len(r.Guests) == 0 },
}

// roster lists the guests that cluster.shutdown has stopped and cluster.start has yet to start. It is kept in the record of
// the cluster, so that any host can start them.
//
// No start reads or writes the list. Instead, each entry has the guest's latest starts, and any other start makes it obsolete.
type roster struct {
	Version int                     `json:"version"`
	Guests  map[string]stoppedGuest `json:"guests"` // by UUID
}

type stoppedGuest struct {
	Name string    `json:"name"`
	Host string    `json:"host,omitempty"` // empty if it was waiting for a restart
	Time time.Time `json:"time"`
	// Starts is latestStarts at the shutdown. Releases before 0.7.0 drop it, and also Wanted.
	Starts map[string]time.Time `json:"starts,omitempty"`
	// Wanted is set if cluster.start has marked the guest as wanted in its record, which only a stop undoes.
	Wanted bool `json:"wanted,omitempty"`
}

// inRecord is the key of latestStarts for a registered guest. No host has this name.
const inRecord = "(record)"

// latestStarts returns the time of a guest's latest start according to its record, or else according to each of its copies.
func latestStarts(d deps.Deps, uuid string, copies []lookup.Copy) map[string]time.Time {
	starts := map[string]time.Time{}
	e, registered := d.Registry.Lookup(uuid)
	switch {
	case !registered:
		for _, c := range copies {
			starts[c.Host] = c.Started
		}
	case e.Guest != nil && e.Err == nil: // an earlier reading would pass for another start
		starts[inRecord] = e.Guest.Run.Started
	}
	maps.DeleteFunc(starts, func(_ string, at time.Time) bool { return at.IsZero() })
	return starts
}

// hasStartedSince reports whether latestStarts shows a start after the shutdown. Clocks are unreliable after work on the power
// supply, so it orders times only where the entry has none to compare with.
func (g stoppedGuest) hasStartedSince(starts map[string]time.Time) bool {
	for source, at := range starts {
		listed, isListed := g.Starts[source]
		hasChanged := isListed && !at.Equal(listed)
		isLater := !isListed && at.After(g.Time)
		if hasChanged || isLater {
			return true
		}
	}
	return false
}

func readRoster(ctx context.Context, d deps.Deps) (roster, error) {
	rec, err := d.Records().Read(ctx, model.ClusterRecord, "")
	if errors.Is(err, record.ErrNone) { // which is certain only if the storage is there
		_, err = d.SharedVGs().RecordVG(ctx, nil)
	}
	r, unknown := rosterSection.Read(rec)
	return *r, cmp.Or(err, unknown)
}

// updateRoster changes the roster. It waits for a host that is storing backup results in the same record.
func updateRoster(ctx context.Context, d deps.Deps, c command.Command, change func(map[string]stoppedGuest)) error {
	ctx = view.New(ctx)
	vgs, err := d.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return err
	}
	return d.Records().WithCluster(ctx, activation.Owner{Key: c.Key}, vgs, 30*time.Second, func(wr *record.Writer) error {
		return rosterSection.Update(ctx, wr, func(r *roster) error {
			change(r.Guests)
			return nil
		})
	})
}
