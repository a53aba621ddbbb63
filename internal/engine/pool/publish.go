// Package pool supports libvirt's logical storage pools on managed VGs. It adds a starting guest's volumes to the
// pool's cache, and takes over the volumes that libvirt activates.
package pool

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// Libvirt is the storage driver; see rpc.Storage and rpc.Autostarts. Every call has a deadline.
type Libvirt interface {
	Volumes(ctx context.Context, pool string) (names []string, active bool, err error)
	Refresh(ctx context.Context, pool string) error
	Activate(ctx context.Context, pools []string) error
	Postpone(ctx context.Context, guest string) bool
}

// How long, and at what interval, a start retries a pool that is busy or not active yet.
const (
	retryTimeout  = 30 * time.Second
	retryInterval = time.Second
)

// Publisher ensures that libvirt finds the disks of type 'volume'. libvirt looks them up after the prepare hook, in a
// cache that contains only the volumes that were active at the last refresh.
type Publisher struct {
	*env.Env
	Holds   *hold.Table
	Queues  *executor.Queues
	Disks   *domain.Walker
	Libvirt Libvirt // optional

	waiting batch.Queue[*request]
}

// request is a guest's use of one pool.
type request struct {
	vg      string
	missing []string // volumes that have not been found in the cache yet
}

var errStopped = errors.New("the pool is not active")

// Publish returns once the pools list all volumes of a guest that owner holds.
func (p *Publisher) Publish(ctx context.Context, owner string, d *domain.Domain) error {
	if p.Libvirt == nil {
		return nil
	}
	pending := p.requests(owner, d)
	if len(pending) == 0 {
		return nil
	}
	incoming := p.Holds.Any(func(h model.Hold) bool { return h.Owner == owner && h.Phase == model.PhaseIncoming })
	if owner == d.UUID && !incoming && p.Libvirt.Postpone(ctx, d.Name) {
		return api.NewError(api.KindUnknown, "libvirtd cannot refresh storage pools while it autostarts guests; virtlvmd will start the guest when libvirtd is ready")
	}
	api.ReportProgress(ctx)
	deadline := p.Now().Add(retryTimeout)
	for {
		err := p.attempt(ctx, pending)
		if err == nil || !p.Retry(ctx, deadline, retryInterval) {
			return err
		}
	}
}

// requests groups the held volumes of logical pools by pool name.
func (p *Publisher) requests(owner string, d *domain.Domain) map[string]*request {
	all := map[string]*request{}
	for _, disk := range d.Disks {
		for _, im := range disk.Images() {
			s := im.Source
			vg := p.Disks.Resolver.PoolVG(s.Pool)
			if vg == "" || !p.Holds.Any(func(h model.Hold) bool { return h.Owner == owner && h.Name == vg+"/"+s.Volume }) {
				continue
			}
			if all[s.Pool] == nil {
				all[s.Pool] = &request{vg: vg}
			}
			all[s.Pool].missing = append(all[s.Pool].missing, s.Volume)
		}
	}
	return all
}

// attempt tries each pending pool once and removes those that are ready.
func (p *Publisher) attempt(ctx context.Context, pending map[string]*request) (failed error) {
	var stopped []string
	for _, pool := range slices.Sorted(maps.Keys(pending)) {
		switch err := p.submit(ctx, pool, pending[pool]); {
		case err == nil, api.KindOf(err) == api.KindUnreachable: // without a socket, libvirt's cache decides
			delete(pending, pool)
		case errors.Is(err, errStopped):
			stopped = append(stopped, pool)
		default:
			failed = fmt.Errorf("%w; check the pool with %s and try again", err, api.Advise("virsh pool-refresh %s", pool))
		}
	}
	if len(stopped) == 0 {
		return failed
	}
	p.Log.Info("activating stopped storage pools", "pools", stopped)
	err := p.Libvirt.Activate(ctx, stopped)
	if err == nil {
		err = errStopped // the next attempt verifies the activation
	}
	return fmt.Errorf("cannot use storage pool %s: %w; restart libvirtd or virtstoraged and try again", message.List(stopped), err)
}

// submit shares one refresh among the guests that start together.
func (p *Publisher) submit(ctx context.Context, pool string, r *request) error {
	defer p.Queues.Watch(ctx, r.vg)()
	err := p.waiting.Do(ctx, p.Resumed, pool, r, func(take batch.Take[*request]) error {
		return p.serve(context.WithoutCancel(ctx), pool, take(nil))
	})
	switch {
	case len(r.missing) == 0:
		return nil // even if the refresh for other guests has failed
	case err != nil:
		return err
	}
	return api.Errorf(api.KindNotFound, "storage pool %q does not list the active volume %s", pool, message.List(r.missing))
}

func (p *Publisher) serve(ctx context.Context, pool string, requests []*request) error {
	if complete, err := p.compare(ctx, pool, requests); complete || err != nil {
		return err
	}
	// A refresh fails if a volume is deactivated meanwhile, and libvirt then deactivates the whole VG.
	short, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	unlock, err := p.Queues.Lock(short, requests[0].vg)
	if err != nil {
		return err
	}
	err = p.Libvirt.Refresh(ctx, pool)
	unlock()
	if err == nil {
		_, err = p.compare(ctx, pool, requests)
	}
	return err
}

// compare updates the missing volumes of the requests and reports whether there are none.
func (p *Publisher) compare(ctx context.Context, pool string, requests []*request) (complete bool, err error) {
	cached, active, err := p.Libvirt.Volumes(ctx, pool)
	if err != nil {
		return false, err
	}
	if !active {
		return false, errStopped
	}
	complete = true
	for _, r := range requests {
		r.missing = slices.DeleteFunc(r.missing, func(name string) bool { return slices.Contains(cached, name) })
		complete = complete && len(r.missing) == 0
	}
	return complete, nil
}
