package migration

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
)

// hostsMaxAge is how long what is known of the other hosts is enough to ask one of them.
const hostsMaxAge = 3 * time.Minute

// guessSource is the host that holds the volumes a migrating guest writes, by what LVM has said of
// them last, what their leases say now, and the hosts as they were known last; "" where that is
// not known. It only tells whom to ask while all that is looked up anew, see lookWhile.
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
	source, err := dst.sourceOf(ctx, t, found, dst.Locks.ReadKnown(hostsMaxAge))
	if err != nil {
		return ""
	}
	return source
}

// localVolumes is what this host knows of a guest's volumes.
type localVolumes struct {
	found []inventory.Image
	seen  *inventory.Observation // nil: there was no look
	err   error
}

// resolveAsync looks at this host while the source is asked, and first for the guest's volumes and who
// holds them where the source was guessed; wait returns when it has. Nothing is taken before.
func (dst *Destination) resolveAsync(ctx context.Context, t activation.Request, d *domain.Domain, source string, found []inventory.Image) (wait func() localVolumes) {
	here := localVolumes{found: found, err: api.NewError(api.KindUnknown, "this host was not looked at")}
	ctx = dst.Branch(ctx, "looks for "+t.Owner)
	var done sync.WaitGroup
	done.Go(func() {
		if found == nil {
			if here.found, here.err = dst.confirmSource(ctx, t, d, source); here.err != nil {
				return
			}
		}
		if seen, err := dst.Observer.Observe(ctx); err == nil { // else it is looked again
			here.seen = &seen
		}
		here.err = nil
	})
	return func() localVolumes {
		done.Wait()
		return here
	}
}

// confirmSource finds a guest's volumes, and makes sure of a source that was guessed. A lease that is
// being converted may name nobody for a moment.
func (dst *Destination) confirmSource(ctx context.Context, t activation.Request, d *domain.Domain, guessed string) ([]inventory.Image, error) {
	found, err := dst.Resolver.Next(ctx, dst.Resolver.Walks(d))
	if err != nil {
		return nil, err
	}
	source, err := dst.sourceOf(ctx, t, found, dst.Leases.HoldersAll)
	if err == nil && source != "" && source != guessed {
		err = api.NewError(api.KindHeld, fmt.Sprintf("its volumes are held by %s, and a moment ago they were by %s; try again", source, guessed))
	}
	return found, err
}

// errTwoHolders: the volumes of a guest are held by more than one other host.
var errTwoHolders = errors.New("held by two hosts")

// awaitSource is sourceOf, with some seconds for a host that gives up its share of a migration that
// has just failed: a script tries the next host at once.
func (dst *Destination) awaitSource(ctx context.Context, t activation.Request, found []inventory.Image) (string, error) {
	for end := dst.Now().Add(10 * time.Second); ; {
		source, err := dst.sourceOf(ctx, t, found, dst.Leases.HoldersAll)
		if !errors.Is(err, errTwoHolders) || !dst.Retry(ctx, end, 500*time.Millisecond) {
			return source, err
		}
	}
}

// runsElsewhere is the host on which a guest runs although nobody holds the volumes that it writes by its domain: the
// volume was renamed under it, or it runs there unprotected. A host that does not answer, or does not know, is
// passed over, as at a plain start.
func (dst *Destination) runsElsewhere(ctx context.Context, uuid string, found []inventory.Image) string {
	if !dst.Remote.Configured() {
		return ""
	}
	ctx, done := context.WithTimeout(ctx, 10*time.Second)
	defer done()
	names := map[string]bool{}
	for _, f := range found {
		if !f.Managed || f.Role.Mode() != model.ModeEX {
			continue
		}
		hosts, err := dst.Cluster.HostsWith(ctx, f.Need.Volume.VG)
		if err != nil {
			dst.Log.Warn("cannot tell whether a guest runs elsewhere", "guest", uuid, "err", err)
		}
		for _, h := range hosts {
			names[h] = true
		}
	}
	var all sync.WaitGroup
	answers := make([]api.GuestAnswer, len(names))
	hosts := slices.Sorted(maps.Keys(names))
	turns := make(chan struct{}, 64) // each may be an ssh to be started
	for i, host := range hosts {
		all.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			if err := dst.Remote.Call(dst.Branch(ctx, "asks "+host), host, api.RoutePeerGuest, api.GuestQuery{UUID: uuid}, &answers[i]); err != nil {
				dst.Log.Warn("cannot tell whether a guest runs elsewhere", "guest", uuid, "host", host, "err", err)
			}
		})
	}
	all.Wait()
	if i := slices.IndexFunc(answers, func(a api.GuestAnswer) bool { return a.Present && a.State != handoff.StateUnknown }); i >= 0 {
		return hosts[i]
	}
	return ""
}

// sourceOf is the one other host that holds the volumes the guest writes, "" if nobody
// does; read reads the leases.
func (dst *Destination) sourceOf(ctx context.Context, t activation.Request, found []inventory.Image, read locking.Reader) (string, error) {
	byVG := map[string][]model.Volume{}
	for _, f := range found {
		if f.Managed && f.Role.Mode() == model.ModeEX {
			byVG[f.Need.Volume.VG] = append(byVG[f.Need.Volume.VG], f.Need.Volume)
		}
	}
	source := ""
	for _, vg := range slices.Sorted(maps.Keys(byVG)) {
		holders, err := dst.Locks.HoldersBy(ctx, vg, byVG[vg], read)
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

// sourceAmong finds the source among the holders of one volume; source: that of the others.
func (dst *Destination) sourceAmong(ctx context.Context, t activation.Request, v model.Volume, holders []model.Holder, source string) (string, error) {
	for _, h := range holders {
		switch {
		case h.Self && dst.runsHere(t.Owner):
			return "", api.NewError(api.KindHeld, fmt.Sprintf("guest %s already runs on this host", message.Quote(t.Guest)))
		case h.Self:
			// An earlier migration to here is still being undone, or an operator's hold:
			// what follows waits for the one and refuses the other.
		case h.State != model.HostLive && h.State != model.HostUnknown: // one that answers lives
			return "", dst.Locks.ExplainHeld(ctx, v)
		case h.Twin:
			return "", api.NewError(api.KindLocking, fmt.Sprintf("its volumes are held by %s, and another host has the same name, so that the right one cannot be asked; give each host an our_host_name of its own in /etc/sanlock/sanlock.conf", h.Label()))
		case source != "" && source != h.Label():
			return "", api.WrapError(api.KindHeld, fmt.Sprintf("its volumes are held by two hosts, %s and %s; find out where it runs, and whether virtlvmd runs on both", source, h.Label()), errTwoHolders)
		default:
			source = h.Label()
		}
	}
	return source, nil
}

// runsHere: the guest has a QEMU on this host that is no migration's.
func (dst *Destination) runsHere(uuid string) bool {
	snap, err := dst.Guests.Observe()
	if err != nil {
		return true // cannot be told
	}
	g, listed := snap.ByUUID[uuid]
	return snap.Liveness(uuid, "") != guests.Gone && (!listed || g.Job.Async != handoff.JobIn)
}
