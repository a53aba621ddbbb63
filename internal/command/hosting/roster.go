package hosting

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/engine/activation"
)

const (
	rosterSection = "shutdown"
	rosterVersion = 1
)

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

func decodeRoster(rec record.Record) (roster, error) {
	r := roster{rosterVersion, map[string]stoppedGuest{}}
	if data, found := rec.Sections[rosterSection]; found && (json.Unmarshal(data, &r) != nil || r.Version != rosterVersion) {
		return r, deps.Unsupported("a newer version of virtlvm has written the list of stopped guests in %s; upgrade this host", rec.Volume.Name())
	}
	return r, nil
}

func (k cluster) readRoster(ctx context.Context) (roster, error) {
	rec, err := k.Records().Read(ctx, model.ClusterRecord, "")
	if errors.Is(err, record.ErrNone) { // which is certain only if the storage is there
		_, err = k.RecordVG(ctx, nil)
	}
	r, unknown := decodeRoster(rec)
	return r, cmp.Or(err, unknown)
}

// updateRoster changes the roster. It waits for a host that is storing backup results in the same record.
func (k cluster) updateRoster(ctx context.Context, c command.Command, change func(map[string]stoppedGuest)) (err error) {
	const attempts, pause = 10, 3 * time.Second
	for range attempts {
		if err = k.writeRoster(view.New(ctx), c, change); api.KindOf(err) != api.KindHeld && api.KindOf(err) != api.KindInUse {
			break
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func (k cluster) writeRoster(ctx context.Context, c command.Command, change func(map[string]stoppedGuest)) error {
	defer func() { _ = k.Engine.ReleaseHolds(context.WithoutCancel(ctx), c.Key) }() // reconciliation retries
	vg, err := k.RecordVG(ctx, nil)
	if err != nil {
		return err
	}
	wr, err := k.Records().Open(ctx, activation.Work{Key: c.Key}, model.ClusterRecord, "", vg)
	if err != nil {
		return err
	}
	r, err := decodeRoster(wr.Record)
	if err != nil {
		return err
	}
	change(r.Guests)
	if delete(wr.Sections, rosterSection); len(r.Guests) > 0 {
		wr.Sections[rosterSection], _ = json.Marshal(r) // plain data
	}
	return cmp.Or(wr.Save(ctx), wr.RemoveIfEmpty(ctx))
}
