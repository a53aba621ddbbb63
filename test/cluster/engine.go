package cluster

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/migration"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/engine/volume"
)

// Engine lets a test call any entry point of an engine without naming its component.
type Engine struct {
	*engine.Engine
	*env.Signals
	*hold.Table
	*locking.Scope
	*locking.Fencing
	claimQueries
	*locking.Cluster
	*inventory.Observer
	*inventory.Catalog
	*handoff.History
	*activation.Commands
	*activation.Operator
	*activation.Processes
	*activation.Transfers
	*activation.Lockspaces
	*lifecycle.Adopter
	*migration.Preflight
	*migration.Arrivals
	*migration.Source
	*migration.Responder
	*lifecycle.Hooks
	*volume.Inspector
	*volume.Editor
	*status.Drift
	*status.Reporter
}

func newEngine(e *engine.Engine) *Engine {
	return &Engine{
		e, e.Signals, e.Holds, e.Scope, e.Fencing, e.ClaimBackend, e.Cluster, e.Observer, e.Catalog, e.History, e.Commands,
		e.Operator, e.Processes, e.Transfers, e.Lockspaces, e.Adopter, e.Preflight, e.Destination.Arrivals, e.Source, e.Responder, e.Hooks,
		e.Inspector, e.Editor, e.Drift, e.Reporter,
	}
}

// claimQueries omits the methods of locking.ClaimBackend whose names other components also use.
type claimQueries interface {
	Claims(context.Context, string, api.ClaimsQuery) (api.ClaimsAnswer, error)
	AskMembers(context.Context, string) map[string]error
}

// Removed selects between the equal methods of Scope and Cluster.
func (e *Engine) Removed(host string) bool { return e.Scope.Removed(host) }
