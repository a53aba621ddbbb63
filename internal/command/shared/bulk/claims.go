package bulk

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
)

// claimLife is how long the destinations count the guests of a batch that have not arrived.
const claimLife = 10 * time.Minute

func (m Move) resident() placement.Resident {
	return placement.Resident{Name: m.Guest, UUID: m.UUID, Memory: m.Memory, Huge: m.Huge, PageSize: m.PageSize}
}

// SetSize records the memory that the guest takes on its destination.
func (m *Move) SetSize(g placement.Resident) {
	m.Memory = g.Memory
	m.Huge = g.Huge
	m.PageSize = g.PageSize
}

// arrivals returns the guests that a plan brings to each host. The drain of a shutdown has no time to announce them.
func (p Plan) arrivals() map[string][]placement.Resident {
	byHost := map[string][]placement.Resident{}
	for _, m := range p.Moves {
		if m.To != "" && !p.atShutdown() {
			byHost[m.To] = append(byHost[m.To], m.resident())
		}
	}
	return byHost
}

// tell sends a claim to each destination, and returns their loads.
func (k Batch) tell(ctx context.Context, p Plan, claimOn func(host string) placement.Claim) map[string]placement.Load {
	return k.Placement().Claim(ctx, k.Peers, slices.Sorted(maps.Keys(p.arrivals())), claimOn)
}

// announce makes other commands count the guests on their destinations.
func (k Batch) announce(ctx context.Context, c command.Command, p Plan) {
	arrivals := p.arrivals()
	p.warnOfOvercommit(ctx, k.tell(ctx, p, func(host string) placement.Claim {
		return placement.Claim{Owner: c.Key, Guests: arrivals[host], Life: claimLife}
	}))
}

// withdraw ends the claims of a command.
func (k Batch) withdraw(ctx context.Context, c command.Command, p Plan) {
	k.tell(ctx, p, func(string) placement.Claim { return placement.Claim{Owner: c.Key} })
}

// explainMemory gives the warnings that announce would give.
func (k Batch) explainMemory(ctx context.Context, p Plan) {
	p.warnOfOvercommit(ctx, k.tell(ctx, p, func(string) placement.Claim { return placement.Claim{} }))
}

// warnOfOvercommit names the guests that exceed the limit of their destination, once all others have moved.
func (p Plan) warnOfOvercommit(ctx context.Context, loads map[string]placement.Load) {
	moving := map[string]bool{}
	for _, m := range p.Moves {
		moving[m.UUID] = m.Planned()
	}
	isMoving := func(g placement.Resident) bool { return moving[g.UUID] }

	arrivals := p.arrivals()
	for _, host := range slices.Sorted(maps.Keys(loads)) {
		load := loads[host]
		load.Guests = slices.DeleteFunc(load.Guests, isMoving)
		load.Arriving = slices.DeleteFunc(load.Arriving, isMoving)
		for _, g := range arrivals[host] {
			load.Fit(g).WarnOfOvercommit(ctx, g.Name, host)
			load.Guests = append(load.Guests, g)
		}
	}
}
