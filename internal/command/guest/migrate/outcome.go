package migrate

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

// presence is the state of the guest on one host.
type presence struct {
	api.GuestAnswer
	// migrating is set if libvirt has a migration job for the guest. It is known only for this host.
	migrating bool
}

// isSettled reports whether the guest is in its expected state: running, or paused if it was paused before.
func (g presence) isSettled(plan MigrationPlan) bool {
	if !g.Present || g.migrating {
		return false
	}
	stillPaused := plan.Paused && g.State == guestdisk.StatePaused
	return g.Runs || stillPaused
}

// arrival judges a guest that is settled on the destination. An automatic restart can have brought it there.
func (g presence) arrival(plan MigrationPlan) error {
	if g.Booted {
		return kind.Failed("%s has stopped meanwhile, and was started again on %s; see %s",
			plan.Guest, plan.To, api.Advise("virtlvm log --guest %s", plan.Guest))
	}
	return kind.Done("%s is running on %s", plan.Guest, plan.To)
}

// query names the guest to other hosts.
func (p MigrationPlan) query() api.GuestQuery {
	if p.UUID == "" {
		return api.GuestQuery{Name: p.Guest}
	}
	return api.GuestQuery{UUID: p.UUID}
}

// JudgeLive determines the outcome of a live migration. It locates the guest on the source or the destination, or else on any host.
// It returns an outcome of package kind, or an error with api.KindUnknown if it cannot list the hosts.
func (k Migration) JudgeLive(ctx context.Context, plan MigrationPlan) error {
	source, sourceErr := k.presenceOn(ctx, plan.From, plan.query())
	destination, destinationErr := k.presenceOn(ctx, plan.To, plan.query())

	if sourceErr != nil {
		return k.judgeByAllHosts(ctx, plan)
	}
	if source.migrating {
		return kind.Undecided("libvirt is still migrating %s", plan.Guest)
	}
	if destinationErr != nil {
		return k.judgeWithoutDestination(ctx, plan, source)
	}

	switch {
	case source.Present && destination.Present:
		return kind.Undecided("%s has a QEMU process on both %s (%s) and %s (%s)",
			plan.Guest, plan.From, source.State, plan.To, destination.State)
	case destination.isSettled(plan):
		return destination.arrival(plan)
	case source.isSettled(plan):
		return kind.Failed("%s is still on %s", plan.Guest, plan.From)
	case source.Present:
		return kind.Undecided("%s is %s on %s", plan.Guest, source.State, plan.From)
	case destination.Present:
		return kind.Undecided("%s is %s on %s", plan.Guest, destination.State, plan.To)
	}
	return k.judgeByAllHosts(ctx, plan)
}

// sourceIsStale reports whether this host keeps the guest paused because the destination has announced its takeover.
func (k Migration) sourceIsStale(plan MigrationPlan) bool {
	return plan.From == k.Host && slices.ContainsFunc(k.Engine.HoldsBy(plan.UUID), handoff.Stale)
}

// judgeStaleSource ends a migration whose source remains until an administrator destroys it. failure is that of virsh.
func (k Migration) judgeStaleSource(ctx context.Context, plan MigrationPlan, failure api.Text) error {
	destination, err := k.presenceOn(ctx, plan.To, plan.query())
	if err != nil {
		return kind.Undecided("%s has announced its takeover of %s, but does not respond: %v", plan.To, plan.Guest, err)
	}
	if destination.isSettled(plan) {
		return kind.Done("%s is running on %s, but a stale copy remains on %s; run %s",
			plan.Guest, plan.To, plan.From, api.AdviseOn(plan.From, "virsh destroy %s", plan.Guest))
	}
	if destination.Present {
		return kind.Undecided("%s is %s on %s", plan.Guest, destination.State, plan.To)
	}
	return kind.Failed("%s has ended on %s, and is paused on %s (see %s there): %s",
		plan.Guest, plan.To, plan.From, api.Advise("virtlvm status"), failure)
}

// judgeWithoutDestination is for a destination that has not answered. Exclusive locks on the source rule it out.
func (k Migration) judgeWithoutDestination(ctx context.Context, plan MigrationPlan, source presence) error {
	if source.isSettled(plan) && k.sourceHoldsExclusively(ctx, plan) {
		return kind.Failed("%s is still on %s, which holds its volumes exclusively", plan.Guest, plan.From)
	}
	if source.Present {
		return kind.Undecided("%s is %s on %s", plan.Guest, source.State, plan.From)
	}
	return k.judgeByAllHosts(ctx, plan)
}

// presenceOn queries the state of the guest on one host.
func (k Migration) presenceOn(ctx context.Context, host string, query api.GuestQuery) (presence, error) {
	if host == k.Host {
		return k.presenceHere(query)
	}
	there, err := api.CallGuest.Do(ctx, k.Peers, host, query)
	return presence{GuestAnswer: there}, err
}

// presenceHere reads the state of the guest from libvirt's status files.
func (k Migration) presenceHere(query api.GuestQuery) (presence, error) {
	snapshot, err := k.Guests.Observe()
	if err != nil {
		return presence{}, err
	}
	for uuid, guest := range snapshot.ByUUID {
		if query.UUID == "" && guest.Name == query.Name {
			query.UUID = uuid
		}
	}

	liveness := snapshot.Liveness(query.UUID, query.Name)
	if liveness == running.Gone {
		return presence{GuestAnswer: api.GuestAnswer{State: "gone"}}, nil
	}
	guest, listed := snapshot.ByUUID[query.UUID]
	if liveness != running.Alive || !listed {
		return presence{}, refuse.Undetermined("cannot determine whether the guest is running on %s", k.Host)
	}

	booted := k.Local().Runs.Read(query.UUID).Booted
	return presence{
		GuestAnswer: api.GuestAnswer{Present: true, State: guest.State, Runs: guest.State == guestdisk.StateRunning, Booted: booted},
		migrating:   guest.Job.Async == guestdisk.JobOut || guest.Job.Async == guestdisk.JobIn,
	}, nil
}

// sourceHoldsExclusively reports whether this host is the source and holds all writable volumes of the guest
// exclusively. It is false for a guest without such a volume.
func (k Migration) sourceHoldsExclusively(ctx context.Context, plan MigrationPlan) bool {
	if plan.From != k.Host {
		return false
	}

	holdsAny := false
	for _, hold := range k.Engine.HoldsBy(plan.UUID) {
		if hold.Mode != model.ModeEX {
			continue
		}
		state, err := k.Engine.StateOf(ctx, managedlv.OfHold(hold))
		if err != nil {
			return false
		}
		if hold.Phase != model.PhaseHeld || !state.Is(model.ModeEX) {
			return false
		}
		holdsAny = true
	}
	return holdsAny
}

// judgeByAllHosts queries every live host. It includes the source and the destination unless they are known to be
// powered off, because liveness is unknown without lvmlockd. An unreachable host may be running the guest, and so may a
// member of an unreadable lockspace.
func (k Migration) judgeByAllHosts(ctx context.Context, plan MigrationPlan) error {
	hosts, listErr := k.Engine.LiveHosts(ctx, plan.VGs...)
	if listErr != nil && len(hosts) == 0 {
		return refuse.Undetermined("cannot determine which hosts are alive: %v", listErr)
	}
	for _, host := range []string{plan.From, plan.To} {
		if !slices.Contains(hosts, host) && !k.Engine.Off(ctx, host) {
			hosts = append(hosts, host)
		}
	}

	var foundOn string
	var found presence
	for _, host := range hosts {
		guest, err := k.presenceOn(ctx, host, plan.query())
		if err != nil {
			return kind.Undecided("%s may be up, but did not report whether %s is running there: %v", host, plan.Guest, err)
		}
		if !guest.Present {
			continue
		}
		if foundOn != "" {
			return kind.Undecided("%s has a QEMU process on both %s and %s", plan.Guest, foundOn, host)
		}
		foundOn = host
		found = guest
	}

	switch {
	case foundOn == "" && listErr != nil:
		return kind.Undecided("%s is not running on %s, but the list of hosts is incomplete: %v",
			plan.Guest, strings.Join(hosts, ", "), listErr)
	case foundOn == "":
		return kind.Failed("%s has stopped: it is not running on any host", plan.Guest)
	case !found.isSettled(plan):
		return kind.Undecided("%s is %s on %s", plan.Guest, found.State, foundOn)
	case foundOn == plan.To:
		return found.arrival(plan)
	}
	return kind.Failed("%s is running on %s", plan.Guest, foundOn)
}
