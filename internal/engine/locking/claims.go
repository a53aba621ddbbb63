package locking

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/lease"
	"virtlvm/internal/model"
)

// ClaimBackend protects VGs without lvmlockd (unsafe_claims). A host journals its intent as a hold and then queries
// all other members, so the later of two competitors sees the intent of the earlier. See docs/locks.md.
type ClaimBackend struct {
	*env.Env
	Holds    *hold.Table
	Queues   *executor.Queues
	Executor *executor.Executor
	Remote   *executor.Remote
	Scope    *Scope
	Fencing  *Fencing
	LVM      env.LVM
}

// Claims answers another member of a VG what this host has of its volumes.
func (cb *ClaimBackend) Claims(ctx context.Context, peer string, q api.ClaimsQuery) (api.ClaimsAnswer, error) {
	return executor.PeerQuery(ctx, cb.Executor, peer, "claims "+q.VG, func(ctx context.Context) (api.ClaimsAnswer, error) {
		// Before anything else comes of it: from now on its silence counts again.
		if err := cb.Fencing.recordContact(ctx, peer, q.BootID); err != nil {
			return api.ClaimsAnswer{}, err
		}
		if err := cb.sameMembers(peer, q); err != nil {
			return api.ClaimsAnswer{}, err
		}
		if q.BootID == "" {
			return api.ClaimsAnswer{}, api.NewError(api.KindBadRequest, peer+" does not say from which boot it asks")
		}
		if err := cb.Fencing.sameHost(ctx, peer, q.BootID); err != nil {
			return api.ClaimsAnswer{}, err
		}
		claims, err := cb.localClaims(q.VG, q.LVs)
		return api.ClaimsAnswer{BootID: cb.BootID, Claims: claims}, err
	})
}

func (cb *ClaimBackend) sameMembers(peer string, q api.ClaimsQuery) error {
	members := cb.Settings().Claims[q.VG]
	switch {
	case !cb.Scope.Claimed(q.VG):
		return api.NewError(api.KindLocking, fmt.Sprintf("%s has no volume group %s without lvmlockd with unsafe_claims in virtlvm.toml", cb.Host, q.VG))
	case !slices.Equal(members, q.Members):
		return api.NewError(api.KindLocking, fmt.Sprintf("the members of %s are %s on %s, and %s on %s; make them the same in virtlvm.toml on all hosts",
			q.VG, strings.Join(q.Members, ", "), peer, strings.Join(members, ", "), cb.Host))
	case !slices.Contains(members, peer):
		return api.NewError(api.KindForbidden, fmt.Sprintf("%s is no member of %s (%s)", peer, q.VG, strings.Join(members, ", ")))
	}
	return nil
}

// localClaims reads the devices before the holds: what becomes active meanwhile has its hold
// already. All holds count, whatever their phase: one goes only when its volume is off.
func (cb *ClaimBackend) localClaims(vg string, lvs []string) ([]api.Claim, error) {
	devices, err := cb.LVM.Devices()
	if err != nil {
		return nil, api.NewError(api.KindLocking, fmt.Sprintf("cannot read the devices of %s: %v", cb.Host, err))
	}
	found := map[string]*api.Claim{}
	of := func(lv string) *api.Claim {
		if found[lv] == nil {
			found[lv] = &api.Claim{LV: lv, Wanted: string(model.ModeOff), Claimed: string(model.ModeOff)}
		}
		return found[lv]
	}
	for uuid := range devices {
		if id, ok := model.ParseDMUUID(uuid); ok && slices.Contains(lvs, id.LV) {
			of(id.LV).Active = true
		}
	}

	for h := range cb.Holds.All() {
		if !slices.Contains(lvs, h.Volume.LV) {
			continue
		}
		c := of(h.Volume.LV)
		c.Wanted = string(model.LockMode(c.Wanted).Max(h.Wanted()))
		c.Claimed = string(model.LockMode(c.Claimed).Max(h.Claim))
		if by := h.Subject(); c.By == "" || by < c.By {
			c.By = by
		}
	}
	// Checked last: a command that hangs may still activate a volume whose hold is gone.
	if err := cb.Queues.Check(vg); err != nil {
		return nil, err
	}
	claims := make([]api.Claim, 0, len(found))
	for _, lv := range slices.Sorted(maps.Keys(found)) {
		claims = append(claims, *found[lv])
	}
	return claims, nil
}

// ClaimLeases answers for VGs without lvmlockd what leases answer for others: the members
// are asked. One that is silent makes it unknown.
type ClaimLeases struct {
	env.Leases
	Cb *ClaimBackend
}

// Hosts implements Leases. State and Gen are not sanlock's: whether the host has answered.
func (c ClaimLeases) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	if !c.Cb.Scope.Claimed(vg) {
		return c.Leases.Hosts(ctx, vg)
	}
	return c.Cb.memberHosts(ctx, vg), nil
}

// Holders implements Leases.
func (c ClaimLeases) Holders(ctx context.Context, vg string, offset int64, lvUUID string) ([]model.Holder, error) {
	if !c.Cb.Scope.Claimed(vg) {
		return c.Leases.Holders(ctx, vg, offset, lvUUID)
	}
	all, err := c.HoldersAll(ctx, vg, map[string]int64{lvUUID: offset})
	return all[lvUUID], err
}

// HoldersKnown implements Leases: of members nothing is remembered.
func (c ClaimLeases) HoldersKnown(ctx context.Context, vg string, offsets map[string]int64, age time.Duration) (map[string][]model.Holder, error) {
	if !c.Cb.Scope.Claimed(vg) {
		return c.Leases.HoldersKnown(ctx, vg, offsets, age)
	}
	return c.HoldersAll(ctx, vg, offsets)
}

// HoldersAll implements Leases.
func (c ClaimLeases) HoldersAll(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	if !c.Cb.Scope.Claimed(vg) {
		return c.Leases.HoldersAll(ctx, vg, offsets)
	}
	lvs := slices.Sorted(maps.Keys(offsets))
	said, err := c.Cb.queryAll(ctx, vg, lvs)
	if err != nil {
		return nil, err
	}
	if said[c.Cb.Host], err = c.Cb.localClaims(vg, lvs); err != nil {
		return nil, err
	}
	all := map[string][]model.Holder{}
	for _, lv := range lvs {
		all[lv] = []model.Holder{}
	}
	for _, host := range slices.Sorted(maps.Keys(said)) {
		for _, claim := range said[host] {
			h := model.Holder{Host: host, Mode: model.LockMode(claim.Claimed), State: model.HostLive, Self: host == c.Cb.Host}
			if h.Mode == model.ModeOff { // an intent, or active for who knows whom: in doubt alone
				h.Mode = model.ModeEX
			}
			all[claim.LV] = append(all[claim.LV], h)
		}
	}
	return all, nil
}

// AskMembers asks each other member of a VG without lvmlockd whether it is there and means
// the same members; nil: it does.
func (cb *ClaimBackend) AskMembers(ctx context.Context, vg string) map[string]error {
	members := cb.Settings().Claims[vg]
	q := api.ClaimsQuery{VG: vg, Members: members, BootID: cb.BootID, LVs: []string{}}
	said := make([]error, len(members))
	var all sync.WaitGroup
	for i, host := range members {
		if host == cb.Host {
			continue
		}
		all.Go(func() {
			_, counts, err := cb.queryMember(cb.Branch(ctx, "asks "+host+" whether it is there"), host, q)
			if said[i] = err; err == nil && !counts {
				said[i] = ErrFenced
			}
		})
	}
	all.Wait()
	answers := map[string]error{}
	for i, host := range members {
		if host != cb.Host {
			answers[host] = said[i]
		}
	}
	return answers
}

// ErrFenced is what AskMembers says of a member that is silent and counts as off.
var ErrFenced = errors.New("it does not answer, and counts as off")

// memberHosts lists the members of a VG: live is who answers, fail who does not, dead who is
// fenced and does not.
func (cb *ClaimBackend) memberHosts(ctx context.Context, vg string) map[int]lease.Host {
	said := cb.AskMembers(ctx, vg)
	hosts := map[int]lease.Host{}
	for i, host := range cb.Settings().Claims[vg] {
		h := lease.Host{ID: i + 1, Name: host, Self: host == cb.Host, State: model.HostLive}
		switch err := said[host]; {
		case errors.Is(err, ErrFenced):
			h.State = model.HostDead
		case err != nil:
			h.State = model.HostFail
		}
		hosts[h.ID] = h
	}
	return hosts
}
