package locking

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/san/lease"
)

// memberTimeout bounds the query for one member's locks.
const memberTimeout = 30 * time.Second

// DLM is the Backend of VGs with lock type dlm. Only the master of a dlm resource knows all its holders, so it asks the
// lvmlockd of every member of the lockspace. The answers only inform: dlm enforces the locks.
type DLM struct {
	*env.Env
	Remote  *executor.Remote
	Members env.Members
	Leases  env.Leases
}

// Capabilities implements Backend.
func (d *DLM) Capabilities() Capabilities {
	return Capabilities{Lockd: true, Retention: true, Source: api.KnownPeers}
}

// Protects implements Backend.
func (d *DLM) Protects(v model.Volume) bool { return v.HasLock() }

// Hosts implements Backend. A node outside the lockspace has left it or has been fenced, so it counts as dead.
func (d *DLM) Hosts(ctx context.Context, vg string) (map[int]lease.Host, error) {
	nodes, err := d.Members.Nodes(ctx, vg)
	if err != nil {
		return nil, err
	}
	hosts := map[int]lease.Host{}
	for id, n := range nodes {
		h := lease.Host{ID: id, Name: n.Name, Self: n.Self, State: model.HostDead}
		if n.Member {
			h.State = model.HostLive
		}
		hosts[id] = h
	}
	return hosts, nil
}

// Holders implements Backend.
func (d *DLM) Holders(ctx context.Context, v model.Volume) ([]model.Holder, error) {
	all, err := d.Query(ctx, v.VG, []model.Volume{v}, Hints{})
	return all[v.LockLV], err
}

// Query implements Backend. While a member does not answer, only the exclusively held volumes are known. That does not
// delay a conversion to exclusive mode, because a failed one is harmless with dlm.
func (d *DLM) Query(ctx context.Context, vg string, vols []model.Volume, hints Hints) (map[string][]model.Holder, error) {
	hosts, err := d.Hosts(ctx, vg)
	if err != nil {
		return nil, err
	}
	members := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts)), func(id int) bool { return hosts[id].State != model.HostLive })
	answers := env.Map(members, func(id int) memberAnswer { return d.ask(ctx, vg, hosts[id]) })
	all := make(map[string][]model.Holder, len(vols))
	var failed error
	for _, v := range vols {
		holders, exclusive := []model.Holder{}, false
		var silent error
		for i, id := range members {
			silent = cmp.Or(silent, answers[i].err)
			if mode := model.LockMode(answers[i].Modes[v.LockLV]); mode == model.ModeEX || mode == model.ModeSH {
				holders = append(holders, model.Holder{HostID: id, Host: hosts[id].Name, Mode: mode, State: model.HostLive, Self: hosts[id].Self})
				exclusive = exclusive || mode == model.ModeEX
			}
		}
		if silent == nil || exclusive || hints.SharedHere {
			all[v.LockLV] = holders
		} else {
			failed = silent
		}
	}
	return all, failed
}

type memberAnswer struct {
	api.LockdAnswer
	err error
}

func (d *DLM) ask(ctx context.Context, vg string, h lease.Host) (a memberAnswer) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	switch q := (api.LockdQuery{VG: vg}); {
	case h.Self:
		a.LockdAnswer, a.err = d.answer(ctx, d.Host, q)
	case h.Name == "":
		a.err = api.Errorf(api.KindLocking, "dlm node %d has no name; set it in the node list of corosync.conf", h.ID)
	default:
		var err error
		if a.LockdAnswer, err = api.CallLockd.Do(d.Branch(ctx, "locks of "+h.Name), d.Remote, h.Name, q); err != nil {
			a.err = api.Errorf(api.KindLocking, "%s is in the lockspace of %s, but did not report its locks: %s", h.Name, vg, executor.PeerMessage(err))
		}
	}
	return a
}

// answer does not wait for the engine to be ready, because two starting hosts may need each other's answers.
func (d *DLM) answer(ctx context.Context, _ string, q api.LockdQuery) (api.LockdAnswer, error) {
	local, err := d.Leases.Local(ctx)
	if err != nil {
		return api.LockdAnswer{}, err
	}
	if !local.VGs[q.VG].Started { // dlm keeps the locks of an lvmlockd that has exited
		return api.LockdAnswer{}, api.Errorf(api.KindLocking, "lvmlockd on %s is stopped or has not started the lockspace of %s", d.Host, q.VG)
	}
	answer := api.LockdAnswer{Modes: map[string]string{}}
	for lv, mode := range local.VGs[q.VG].Locks {
		if mode != model.ModeOff {
			answer.Modes[lv] = string(mode)
		}
	}
	return answer, nil
}

// PeerRoute returns the request that other members send.
func (d *DLM) PeerRoute() api.PeerRoute { return api.CallLockd.Handle(d.answer) }
