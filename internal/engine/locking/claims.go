package locking

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// ClaimBackend protects VGs without lvmlockd (unsafe_claims). A host journals its intent as a hold and then queries
// all other members, so the later of two competitors sees the intent of the earlier. See docs/development/locking.md.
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

// Claims reports this host's claims to another member.
func (cb *ClaimBackend) Claims(ctx context.Context, peer string, q api.ClaimsQuery) (api.ClaimsAnswer, error) {
	return executor.PeerQuery(ctx, cb.Executor, peer, "claims "+q.VG, func(ctx context.Context) (api.ClaimsAnswer, error) {
		// The peer must stop counting as fenced before it can act on the answer.
		if err := cb.Fencing.recordContact(ctx, peer, q.BootID); err != nil {
			return api.ClaimsAnswer{}, err
		}
		if err := cb.sameMembers(peer, q); err != nil {
			return api.ClaimsAnswer{}, err
		}
		if q.BootID == "" {
			return api.ClaimsAnswer{}, api.NewError(api.KindBadRequest, peer+" did not send its boot ID")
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
	case !cb.Scope.claimed(q.VG):
		return api.Errorf(api.KindLocking, "%s does not manage volume group %s with claims; this requires unsafe_claims in virtlvm.toml and a volume group without lvmlockd", cb.Host, q.VG)
	case !slices.Equal(members, q.Members):
		return api.Errorf(api.KindLocking, "the members of %s are %s on %s, but %s on %s; configure the same members in virtlvm.toml on all hosts",
			q.VG, strings.Join(q.Members, ", "), peer, strings.Join(members, ", "), cb.Host)
	case !slices.Contains(members, peer):
		return api.Errorf(api.KindForbidden, "%s is not a member of %s (%s)", peer, q.VG, strings.Join(members, ", "))
	}
	return nil
}

// localClaims reads devices before holds, because a volume has its hold before it becomes active. Holds count in every
// state.
func (cb *ClaimBackend) localClaims(vg string, lvs []string) ([]api.Claim, error) {
	devices, err := cb.LVM.Devices()
	if err != nil {
		return nil, api.Errorf(api.KindLocking, "cannot read the devices of %s: %v", cb.Host, err)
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

// Capabilities implements Backend.
func (cb *ClaimBackend) Capabilities() Capabilities { return Capabilities{Source: api.KnownPeers} }

// Protects implements Backend. Any volume can be claimed.
func (cb *ClaimBackend) Protects(model.Volume) bool { return true }

// Holders implements Backend.
func (cb *ClaimBackend) Holders(ctx context.Context, v model.Volume) ([]model.Holder, error) {
	all, err := cb.Query(ctx, v.VG, []model.Volume{v}, Hints{})
	return all[v.LockLV], err
}

// Query implements Backend. It fails if a member is unreachable and not fenced.
func (cb *ClaimBackend) Query(ctx context.Context, vg string, vols []model.Volume, _ Hints) (map[string][]model.Holder, error) {
	lvs := make([]string, 0, len(vols))
	for _, v := range vols {
		lvs = append(lvs, v.LockLV)
	}
	slices.Sort(lvs)
	lvs = slices.Compact(lvs)
	replies, err := cb.queryAll(ctx, vg, lvs)
	if err != nil {
		return nil, err
	}
	if replies[cb.Host], err = cb.localClaims(vg, lvs); err != nil {
		return nil, err
	}
	all := map[string][]model.Holder{}
	for _, lv := range lvs {
		all[lv] = []model.Holder{}
	}
	for _, host := range slices.Sorted(maps.Keys(replies)) {
		for _, claim := range replies[host] {
			h := model.Holder{Host: host, Mode: model.LockMode(claim.Claimed), State: model.HostLive, Self: host == cb.Host}
			if h.Mode == model.ModeOff { // an intent or an unmanaged activation: assume exclusive
				h.Mode = model.ModeEX
			}
			all[claim.LV] = append(all[claim.LV], h)
		}
	}
	return all, nil
}

// AskMembers checks that each other member of a VG is reachable and has the same member list.
func (cb *ClaimBackend) AskMembers(ctx context.Context, vg string) map[string]error {
	members := cb.Settings().Claims[vg]
	q := api.ClaimsQuery{VG: vg, Members: members, BootID: cb.BootID, LVs: []string{}}
	others := cb.others(members)
	missing := hosts.Tell(ctx, hosts.Group{Names: others}, func(ctx context.Context, host string) error {
		_, err := cb.queryMember(cb.Branch(ctx, "asks "+host+" whether it is there"), host, q)
		return err
	})
	answers := map[string]error{}
	for _, host := range others {
		answers[host] = missing.Of(host)
	}
	return answers
}

func (cb *ClaimBackend) others(members []string) []string {
	return slices.DeleteFunc(slices.Clone(members), func(host string) bool { return host == cb.Host })
}

// ErrFenced is the result for a member that is unreachable and fenced.
var ErrFenced = errors.New("the host is unreachable and considered powered off")

// Hosts implements Backend. An unreachable member is failed, or dead if it is fenced.
func (cb *ClaimBackend) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	replies := cb.AskMembers(ctx, vg)
	hosts := map[int]lease.Host{}
	for i, host := range cb.Settings().Claims[vg] {
		h := lease.Host{ID: i + 1, Name: host, Self: host == cb.Host, State: model.HostLive}
		switch err := replies[host]; {
		case errors.Is(err, ErrFenced):
			h.State = model.HostDead
		case err != nil:
			h.State = model.HostFail
		}
		hosts[h.ID] = h
	}
	return hosts, nil
}

// Overlay adds this host's claims to lvmlockd's locks and returns the VGs that use claims. A releasing hold counts only
// while its device exists.
func (cb *ClaimBackend) Overlay(local *lease.Local, devices map[string]lvm.Device) (claimed map[string]bool) {
	members := cb.Settings().Claims
	if len(members) == 0 {
		return nil
	}
	claimed = map[string]bool{}
	vgs := maps.Clone(local.VGs)
	if vgs == nil {
		vgs = map[string]lease.LocalVG{}
	}
	for vg := range members {
		if cb.Scope.claimed(vg) && !vgs[vg].Started {
			claimed[vg] = true
			vgs[vg] = lease.LocalVG{Name: vg, Started: true, Locks: map[string]model.LockMode{}}
		}
	}
	local.VGs = vgs
	for h := range cb.Holds.All() {
		vg := h.VG()
		if _, active := devices[h.Volume.DMUUID()]; claimed[vg] && (active || h.Phase != model.PhaseEnding) && h.Claim != "" {
			locks := vgs[vg].Locks
			locks[h.LockLV] = locks[h.LockLV].Max(h.Claim)
		}
	}
	return claimed
}
