package monitor

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/libvirt/running"
)

// outagePatience leaves time for a restart. Together with the minute in which a host rereads a record, it is under three minutes.
const outagePatience = 100 * time.Second

// wanted reports the registered guests that should run and do not, whatever the cause. It relies on no part that restarts them.
type wanted struct {
	Guests
	missing lasting // by UUID
}

func (w *wanted) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	now, err := w.Recent()
	if err != nil {
		return nil, err
	}
	found := map[string]alarm.About{}
	for _, e := range w.Registry.Entries() {
		if w.outage(e, now) == "" {
			continue
		}
		tolerate.Log(ctx, "read a guest record again", w.Registry.Reread(ctx, e.Volume.VG, e.UUID)) // otherwise the last known record applies
		e, _ = w.Registry.Lookup(e.UUID)
		if detail := w.outage(e, now); detail != "" {
			found[e.UUID] = alarm.About{Guest: e.Name, Detail: detail}
		}
	}
	uuids := slices.Sorted(maps.Keys(found))
	w.missing = w.missing.keep(w.Uptime(), uuids...)
	for _, uuid := range uuids {
		explained := w.reported(found[uuid].Guest, alarm.RestartGivenUp, alarm.RestartNoHost, alarm.RestartFailed)
		if w.Uptime()-w.missing[uuid] >= outagePatience && !explained {
			all = append(all, alarm.RestartOverdue.Raise(found[uuid]))
		}
	}
	return all, nil
}

// outage describes a guest that should run and does not, or returns "". The source down has those that nothing will restart.
func (w *wanted) outage(e registration.Entry, now running.Snapshot) string {
	if e.Guest == nil || !e.Guest.Run.Wanted || isTest(e.Name) {
		return ""
	}
	run := e.Guest.Run
	isHere := run.Open && run.Host.Name == w.Host
	switch {
	case run.Starting:
		return "its start on " + run.Host.Name + " has not finished"
	case isHere && now.Liveness(e.UUID, e.Name) == running.Gone:
		return "its QEMU process on " + w.Host + " has gone, and its end is not recorded"
	case run.Open:
		return ""
	case e.Guest.HA != nil, run.End == registration.EndRebooting, w.Moving(e.UUID):
		return "it has ended on " + run.Host.Name + " (" + run.End + ")"
	}
	return ""
}
