package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// hostsMaxAge is how long cached host information suffices to guess the source.
const hostsMaxAge = 3 * time.Minute

// foundSource is the host from which a guest arrives.
type foundSource struct {
	host     string            // empty if no other host has the guest's exclusive volumes
	images   []inventory.Image // the guest's top images, or nil if host is only a guess
	deadline time.Time         // for its answer
}

// findSource determines the source of a migration, which libvirt does not name. It tries the cheapest evidence first: the leases
// of the volumes as last listed, those of a new listing, the command that has announced the arrival, and all hosts.
func (dst *Destination) findSource(ctx context.Context, t activation.Request, d *domain.Domain, arrival Arrival) (foundSource, error) {
	source := foundSource{deadline: dst.Now().Add(shareTimeout)}
	source.host = dst.guessSource(ctx, t, d)
	if source.host != "" {
		return source, nil
	}

	images, err := dst.Resolver.Next(ctx, dst.Resolver.Walks(d))
	if err != nil {
		return source, err
	}
	if err := dst.Resolver.AwaitStorage(ctx, images); err != nil {
		return source, err
	}
	source.images = images
	if dst.Uptime() < inventory.BootWindow { // the hook extends its deadline by the boot wait too
		source.deadline = dst.Now().Add(shareTimeout)
	}

	holder, leaseErr := dst.awaitSource(ctx, t, images)
	if leaseErr != nil && !errors.Is(leaseErr, locking.ErrUnreadable) {
		return source, leaseErr
	}
	source.host = cmp.Or(holder, arrival.From)
	if source.host != "" {
		return source, nil
	}

	asking, cancel := context.WithTimeout(ctx, source.deadline.Sub(dst.Now()))
	defer cancel()
	source.host = dst.runsElsewhere(asking, t.Owner, slices.DeleteFunc(slices.Clone(images), arrival.provides))
	if source.host != "" {
		return source, nil
	}
	return source, leaseErr // an unreadable lease may have a holder
}

// guessSource returns the probable source, if any, from cached metadata and current leases. resolveAsync verifies it.
func (dst *Destination) guessSource(ctx context.Context, t activation.Request, d *domain.Domain) string {
	var found []inventory.Image
	for _, w := range dst.Resolver.Walks(d) {
		images, err := w.Next(ctx)
		if err != nil {
			return ""
		}
		for _, f := range images {
			im := inventory.Image{Found: f, Disk: w.Disk}
			if im.Err != nil || im.LV && !dst.Resolver.LocateCached(&im) {
				return ""
			}
			found = append(found, im)
		}
	}
	source, err := dst.sourceOf(ctx, t, found, locking.Hints{HostsMaxAge: hostsMaxAge})
	if err != nil {
		return ""
	}
	return source
}

// localVolumes is the result of resolveAsync.
type localVolumes struct {
	found []inventory.Image
	seen  *inventory.Observation // nil if the observation failed
	err   error
}

// resolveAsync observes this host while the source is being called. If the source was guessed, it first resolves the
// volumes and verifies the guess.
func (dst *Destination) resolveAsync(ctx context.Context, t activation.Request, d *domain.Domain, source string, found []inventory.Image) (wait func() localVolumes) {
	here := localVolumes{found: found, err: api.NewError(api.KindUnknown, "the state of this host was not read")}
	ctx = dst.Branch(ctx, "looks for "+t.Owner)
	var done sync.WaitGroup
	done.Go(func() {
		if found == nil {
			if here.found, here.err = dst.confirmSource(ctx, t, d, source); here.err != nil {
				return
			}
		}
		if seen, err := dst.Observer.Observe(ctx); err == nil { // otherwise the acquisition observes again
			here.seen = &seen
		}
		here.err = nil
	})
	return func() localVolumes {
		done.Wait()
		return here
	}
}

// confirmSource resolves a guest's volumes and verifies a guessed source. A lease may briefly have no holder during
// conversion.
func (dst *Destination) confirmSource(ctx context.Context, t activation.Request, d *domain.Domain, guessed string) ([]inventory.Image, error) {
	found, err := dst.Resolver.Next(ctx, dst.Resolver.Walks(d))
	if err != nil {
		return nil, err
	}
	source, err := dst.sourceOf(ctx, t, found, locking.Hints{})
	if err == nil && source != "" && source != guessed {
		err = api.Errorf(api.KindHeld, "its volumes are now held by %s instead of %s; try again", source, guessed)
	}
	return found, err
}

// errTwoHolders means that several other hosts hold a guest's volumes.
var errTwoHolders = errors.New("held by two hosts")

// awaitSource retries sourceOf while the destination of a failed attempt may still be releasing its locks.
func (dst *Destination) awaitSource(ctx context.Context, t activation.Request, found []inventory.Image) (string, error) {
	for end := dst.Now().Add(10 * time.Second); ; {
		source, err := dst.sourceOf(ctx, t, found, locking.Hints{})
		if !errors.Is(err, errTwoHolders) || !dst.Retry(ctx, end, 500*time.Millisecond) {
			return source, err
		}
	}
}

// runsElsewhere finds the host of a guest whose volumes have no holder, because they were renamed or are unprotected.
// Unreachable hosts are skipped, as in an ordinary start.
func (dst *Destination) runsElsewhere(ctx context.Context, uuid string, found []inventory.Image) string {
	if !dst.Remote.Configured() {
		return ""
	}
	ctx, done := context.WithTimeout(ctx, 10*time.Second)
	defer done()
	var names []string
	for _, f := range found {
		if !f.Managed || f.Role.Mode() != model.ModeEX {
			continue
		}
		members, err := dst.Cluster.HostsWith(ctx, f.Need.Volume.VG)
		if err != nil {
			dst.Log.Warn("cannot determine whether a guest is running on another host", "guest", uuid, "err", err)
		}
		names = append(names, members...)
	}
	group := hosts.Group{Names: api.SortedSet(names)}
	answers, missing := hosts.Ask(ctx, group, dst.Remote.Branching("asks"), api.CallGuest, nil, api.GuestQuery{UUID: uuid})
	for _, m := range missing {
		dst.Log.Warn("cannot determine whether a guest is running on another host", "guest", uuid, "host", m.Host, "err", m.Err)
	}
	for _, answer := range answers {
		if answer.Value.Present && answer.Value.State != handoff.StateUnknown {
			return answer.Host
		}
	}
	return ""
}

// sourceOf returns the other host, if any, that holds a guest's writable volumes.
func (dst *Destination) sourceOf(ctx context.Context, t activation.Request, found []inventory.Image, hints locking.Hints) (string, error) {
	byVG := map[string][]model.Volume{}
	for _, f := range found {
		if f.Managed && f.Role.Mode() == model.ModeEX {
			byVG[f.Need.Volume.VG] = append(byVG[f.Need.Volume.VG], f.Need.Volume)
		}
	}
	source := ""
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		holders, err := dst.Locks.HoldersOf(ctx, vg, byVG[vg], hints)
		if err != nil {
			return "", err
		}
		for _, v := range byVG[vg] {
			if source, err = dst.sourceAmong(ctx, t, v, holders[v.LockLV], source); err != nil {
				return "", err
			}
		}
	}
	return source, nil
}

// sourceAmong finds the source among the holders of one volume. source is the result for the previous volumes.
func (dst *Destination) sourceAmong(ctx context.Context, t activation.Request, v model.Volume, holders []model.Holder, source string) (string, error) {
	for _, h := range holders {
		switch {
		case h.Self && dst.runsHere(t.Owner):
			return "", api.Errorf(api.KindHeld, "guest %s is already running on this host", message.Quote(t.Guest))
		case h.Self:
			// Later steps wait for an earlier migration's release and refuse an operator's hold.
		case h.State != model.HostLive && h.State != model.HostUnknown: // an answer will prove that it is alive
			return "", dst.Locks.ExplainHeld(ctx, v)
		case h.Twin:
			return "", api.Errorf(api.KindLocking, "its volumes are held by %s, but two hosts have that name; set a unique our_host_name in /etc/sanlock/sanlock.conf on each host", h.Label())
		case source != "" && source != h.Label():
			return "", api.WrapError(api.KindHeld, fmt.Sprintf("its volumes are held by two hosts, %s and %s; check where the guest is running and that virtlvmd is running on both hosts", source, h.Label()), errTwoHolders)
		default:
			source = h.Label()
		}
	}
	return source, nil
}

// runsHere reports whether a guest may have a local QEMU other than an incoming one.
func (dst *Destination) runsHere(uuid string) bool {
	snap, err := dst.Guests.Observe()
	if err != nil {
		return true // unknown counts as running
	}
	g, listed := snap.ByUUID[uuid]
	return snap.Liveness(uuid, "") != running.Gone && (!listed || g.Job.Async != running.JobIn)
}
