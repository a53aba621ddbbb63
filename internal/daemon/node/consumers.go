package node

import (
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/daemon/server"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/engine/volume"
)

// Each consumer declares an interface. These functions select the components that implement it.

func serverAPI(e *engine.Engine) server.Engine {
	return struct {
		*lifecycle.Hooks
		*status.Reporter
		*handoff.History
		*activation.Operator
		*activation.Processes
		*locking.Fencing
	}{e.Hooks, e.Reporter, e.History, e.Operator, e.Processes, e.Fencing}
}

func commandAPI(e *engine.Engine) deps.Engine {
	return struct {
		*hold.Table
		*locking.Cluster
		*inventory.Observer
		*inventory.Catalog
		*activation.Commands
		*lifecycle.Adopter
		*migration.Preflight
		*migration.Arrivals
		*volume.Inspector
		*volume.Editor
		*status.Reporter
		deps.Migrations
	}{
		e.Holds, e.Cluster, e.Observer, e.Catalog, e.Commands, e.Adopter, e.Preflight, e.Destination.Arrivals, e.Inspector, e.Editor,
		e.Reporter, e.Monitor,
	}
}
