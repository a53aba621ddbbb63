package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/definition"
)

// repairDefinitions corrects the definitions that an earlier release has left unable to start. It returns when it has
// examined them all.
func (n *Node) repairDefinitions(ctx context.Context) {
	done := map[string]bool{}
	for pause := 2 * time.Second; !n.repairRemaining(view.New(ctx), done); pause = min(2*pause, time.Hour) {
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// repairRemaining reports whether no guest remains.
func (n *Node) repairRemaining(ctx context.Context, done map[string]bool) bool {
	defer task.Begin(ctx)()
	defined, err := n.Definitions()
	if err != nil || len(defined) > 0 && n.Registry.Discover(ctx) != nil { // a registered guest is repaired in its record
		return false
	}
	complete := true
	for _, dom := range defined {
		if done[dom.UUID] || dom.Err != nil {
			continue
		}
		if !n.Commands().WorksOn(ctx, model.VolumeID{LV: dom.UUID}) {
			reporting := api.WithWarnings(ctx, func(w api.Warning) { n.Engine.Health.Event(api.EventGuest, dom.Name, w.Message) })
			err := n.Deps().Editor().Edit(reporting, definition.NoCommand, definition.Guest{Name: dom.Name, UUID: dom.UUID}, definition.Repair())
			done[dom.UUID] = err == nil // a start reports the error
		}
		complete = complete && done[dom.UUID]
	}
	return complete
}
