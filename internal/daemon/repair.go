package daemon

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
)

// repairDefinitions corrects the definitions that an earlier release has left unable to start. It returns when it has
// examined them all.
func (d *Daemon) repairDefinitions(ctx context.Context) {
	if d.engine.Signals.AwaitReady(ctx) != nil {
		return
	}
	done := map[string]bool{}
	for pause := 2 * time.Second; !d.repairRemaining(view.New(ctx), done); pause = min(2*pause, time.Hour) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// repairRemaining reports whether no guest remains.
func (d *Daemon) repairRemaining(ctx context.Context, done map[string]bool) bool {
	defined, err := d.definitions()
	if err != nil || len(defined) > 0 && d.registry.Discover(ctx) != nil { // a registered guest is repaired in its record
		return false
	}
	complete := true
	for _, dom := range defined {
		if done[dom.UUID] || dom.Err != nil {
			continue
		}
		if !d.commands.WorksOn(ctx, model.VolumeID{LV: dom.UUID}) {
			reporting := api.WithWarnings(ctx, func(w api.Warning) { d.engine.Health.Event(api.EventGuest, dom.Name, w.Message) })
			done[dom.UUID] = d.kindDeps(d.jobs).Updater().Repair(reporting, dom.UUID) == nil // a start reports the error
		}
		complete = complete && done[dom.UUID]
	}
	return complete
}
