package cluster

import (
	"cmp"
	"context"
	"errors"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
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
type roster struct {
	Version int                     `json:"version"`
	Guests  map[string]stoppedGuest `json:"guests"` // by UUID
}

type stoppedGuest struct {
	Name string    `json:"name"`
	Host string    `json:"host,omitempty"` // empty if it was waiting for a restart
	Time time.Time `json:"time"`
}

func readRoster(ctx context.Context, d deps.Deps) (roster, error) {
	rec, err := d.Records().Read(ctx, model.ClusterRecord, "")
	if errors.Is(err, record.ErrNone) { // which is certain only if the storage is there
		_, err = d.RecordVG(ctx, nil)
	}
	r, unknown := rosterSection.Read(rec)
	return *r, cmp.Or(err, unknown)
}

// updateRoster changes the roster. It waits for a host that is storing backup results in the same record.
func updateRoster(ctx context.Context, d deps.Deps, c command.Command, change func(map[string]stoppedGuest)) error {
	ctx = view.New(ctx)
	vgs, err := d.OpenVGs(ctx)
	if err != nil {
		return err
	}
	return d.Records().WithCluster(ctx, activation.Work{Key: c.Key}, vgs, 30*time.Second, func(wr *record.Writer) error {
		return rosterSection.Update(ctx, wr, func(r *roster) error {
			change(r.Guests)
			return nil
		})
	})
}
