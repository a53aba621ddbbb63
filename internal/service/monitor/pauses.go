package monitor

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/running"
)

// pauses logs when a guest is paused, and when it runs again. It raises no alarm.
type pauses struct {
	Guests
	// open has the pauses by UUID. It is nil before the first pass.
	open map[string]pause
}

type pause struct {
	id       int // libvirt's, of the run
	since    time.Time
	isLogged bool
}

// pauseCause explains why a guest is paused. It is empty for the steps of a start, a migration, a snapshot or a save.
func pauseCause(g running.Guest) string {
	if g.State != "paused" {
		return ""
	}
	return map[string]string{
		"user":             "a client of libvirt has suspended it",
		"ioerror":          "one of its disks has failed a request or is full",
		"watchdog":         "its watchdog has fired",
		"unknown":          "QEMU or libvirt has met an internal error",
		"api error":        "QEMU or libvirt has met an internal error",
		"post-copy failed": "its post-copy migration was interrupted",
	}[g.Reason]
}

func (p *pauses) find(ctx context.Context) ([]*alarm.Problem, error) {
	guests, err := p.running()
	if err != nil {
		return nil, err
	}
	open := map[string]pause{}
	for _, guest := range guests {
		current, isKnown := p.open[guest.UUID]
		isKnown = isKnown && current.id == guest.ID
		cause := pauseCause(guest)
		if cause != "" && p.migratedAway(guest.UUID) { // the gate keeps a source paused, and the engine says why
			cause = ""
		}
		if !isKnown && cause != "" {
			current = p.begin(ctx, guest)
		}

		isBrief := !isKnown && guest.Reason == "user" // many commands suspend a guest for a moment
		switch {
		case cause != "" && !current.isLogged && !isBrief:
			entry := guestEvent(api.LogGuestPaused, guest.Name, guest.UUID, guest.Name+" is paused: "+cause)
			entry.Time = current.since
			p.History.Record(entry)
			current.isLogged = true
		case isKnown && guest.State == "running" && current.isLogged:
			entry := guestEvent(api.LogGuestResumed, guest.Name, guest.UUID, guest.Name+" is running again")
			entry.DownSeconds = int64(p.Now().Sub(current.since).Seconds())
			p.History.Record(entry)
		}
		if guest.State != "running" && (isKnown || cause != "") {
			open[guest.UUID] = current
		}
	}
	p.open = open
	return nil, nil
}

// begin returns the pause in which a guest was found. An earlier daemon, or the host that it has left, may have logged it.
func (p *pauses) begin(ctx context.Context, guest running.Guest) pause {
	latest := api.LogFilter{AuditFilter: api.AuditFilter{Guest: guest.UUID, Limit: 1}}
	found, err := p.History.Find(latest,
		api.LogGuestPaused, api.LogGuestResumed, api.LogGuestStarted, api.LogGuestRestarted, api.LogLibvirtStart)
	tolerate.Log(ctx, "read the log", err) // the pause may get a second entry
	if len(found) == 1 && found[0].Type == api.LogGuestPaused && (p.open == nil || found[0].Host != p.Host) {
		return pause{id: guest.ID, since: found[0].Time, isLogged: true}
	}
	return pause{id: guest.ID, since: p.Now()}
}
