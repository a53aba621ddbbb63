package locking

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
)

// Fencing tracks the hosts that are declared powered off.
type Fencing struct {
	FencingDeps

	mu     sync.Mutex
	fenced map[string]model.Fenced
	heard  map[string]int    // number of contacts with each host
	boots  map[string]string // last known boot ID of each host
}

// FencingDeps lists the dependencies of Fencing.
type FencingDeps struct {
	*env.Env
	Signals     *env.Signals
	Health      *health.Board
	Executor    *executor.Executor
	Remote      *executor.Remote
	Journal     env.Journal
	FenceStatus func(ctx context.Context, host string) (off bool, err error)
}

// NewFencing returns an initialized Fencing.
func NewFencing(d FencingDeps) *Fencing {
	return &Fencing{FencingDeps: d, fenced: map[string]model.Fenced{}, heard: map[string]int{}, boots: map[string]string{}}
}

// DeclareFenced records an operator's assertion that a member is powered off, so that it no longer blocks claims. Any
// contact with the host ends the declaration.
func (fe *Fencing) DeclareFenced(ctx context.Context, req api.FencedRequest, by string) (api.Command, error) {
	argv := []string{"virtlvm", "host", "fenced", req.Host}
	if req.Withdraw {
		argv = append(argv, "--withdraw")
	}
	return fe.Executor.Record(ctx, by, "host fenced", argv, nil, func(ctx context.Context) (string, error) {
		if req.Withdraw {
			return req.Host + " is no longer declared fenced", fe.withdrawFenced(ctx, req.Host)
		}
		heard := fe.contacts(req.Host)
		if err := fe.mayBeFenced(ctx, req.Host); err != nil {
			return "", err
		}
		return req.Host + " is declared fenced", fe.putFenced(ctx, req.Host, by, heard)
	})
}

func (fe *Fencing) contacts(host string) int {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	return fe.heard[host]
}

// putFenced stores a declaration unless the host's contact count has changed, in which case it may be acting on an
// answer.
func (fe *Fencing) putFenced(ctx context.Context, host, by string, heard int) error {
	fe.mu.Lock()
	f := model.Fenced{Host: host, BootID: fe.boots[host], Here: fe.BootID, By: by, At: fe.Now().UnixMilli()}
	fe.mu.Unlock()
	if err := fe.Journal.PutFenced(ctx, f); err != nil {
		return err
	}
	fe.mu.Lock()
	noContact := fe.heard[host] == heard
	if noContact {
		fe.fenced[host] = f
	}
	fe.mu.Unlock()
	if !noContact {
		if err := fe.Journal.DropFenced(context.WithoutCancel(ctx), host); err != nil {
			return err
		}
		return api.NewError(api.KindInUse, host+" has just sent a request, so it is running and cannot be declared fenced")
	}
	fe.Log.Warn("host declared fenced", "host", host, "by", by, "boot_id", f.BootID)
	fe.Signals.Kick()
	return nil
}

// withdrawFenced fails for a host that is not declared, because a mistyped name would leave the intended host fenced.
func (fe *Fencing) withdrawFenced(ctx context.Context, host string) error {
	fe.mu.Lock()
	f, declared := fe.fenced[host]
	names := strings.Join(slices.Sorted(maps.Keys(fe.fenced)), ", ")
	fe.mu.Unlock()
	switch {
	case declared:
		return fe.dropFenced(ctx, f)
	case names == "":
		names = "none"
	}
	return api.Errorf(api.KindNotFound, "%s is not declared fenced on %s; fenced hosts: %s", host, fe.Host, names)
}

// mayBeFenced refuses this host, non-members and reachable hosts.
func (fe *Fencing) mayBeFenced(ctx context.Context, host string) error {
	if host == fe.Host {
		return api.NewError(api.KindBadRequest, host+" is the local host and cannot be declared fenced")
	}
	member := false
	for _, members := range fe.Settings().Claims {
		member = member || slices.Contains(members, host)
	}
	if !member {
		return api.NewError(api.KindNotFound, host+" is not a member of a volume group with unsafe_claims in virtlvm.toml; in other volume groups, sanlock detects failed hosts automatically")
	}
	if !fe.Unreachable(ctx, host) {
		return api.NewError(api.KindInUse, host+" is responding and cannot be declared fenced; stop its guests, or power it off first")
	}
	return nil
}

// Unreachable reports whether the daemon of a host does not answer.
func (fe *Fencing) Unreachable(ctx context.Context, host string) bool {
	short, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	err := api.CallHello.Send(short, fe.Remote, host, api.None{})
	return err != nil && !api.Answered(err) && executor.Unreachable(err)
}

// FencedHosts lists the hosts that are declared powered off.
func (fe *Fencing) FencedHosts() []model.Fenced {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	var all []model.Fenced
	for _, host := range slices.Sorted(maps.Keys(fe.fenced)) {
		all = append(all, fe.fenced[host])
	}
	return all
}

// isFenced reports whether an operator or the fence_status command declares a host powered off.
func (fe *Fencing) isFenced(ctx context.Context, host string) bool {
	fe.mu.Lock()
	_, declared := fe.fenced[host]
	fe.mu.Unlock()
	if declared || fe.FenceStatus == nil {
		return declared
	}
	off, err := fe.FenceStatus(ctx, host)
	if err != nil {
		fe.Log.Warn("fence_status did not report the power state; assuming that the host is running", "host", host, "err", err)
		return false
	}
	return off
}

// Heard records a request or response from a host, which ends its fenced status.
func (fe *Fencing) Heard(ctx context.Context, host string) error {
	return fe.recordContact(ctx, host, "")
}

// recordContact ends a host's fenced status durably, before its message is acted on. bootID may be empty.
func (fe *Fencing) recordContact(ctx context.Context, host, bootID string) error {
	fe.mu.Lock()
	fe.heard[host]++
	f, declared := fe.fenced[host]
	fe.mu.Unlock()
	if !declared {
		return nil
	}
	// Complete the write even if the caller has gone.
	if err := fe.dropFenced(context.WithoutCancel(ctx), f); err != nil {
		return api.Errorf(api.KindOf(err), "%s is back online, but its fenced status cannot be cleared in the journal: %v", host, err)
	}
	declaration := fmt.Sprintf("%s was declared fenced (by %s, at %s)", host, f.By, time.UnixMilli(f.At).Format("15:04:05"))
	text := host + " is back online and no longer considered fenced"
	switch {
	case bootID == "":
		text = declaration + " but is responding and no longer considered fenced; unless it was powered off in the meantime, check for guests that are running on two hosts"
	case f.BootID == bootID:
		text = declaration + " but was never powered off; check for guests that are running on two hosts"
	}
	fe.Health.Event(api.EventHost, host, text)
	return nil
}

// recordBoot records the boot ID of the host that answers under a name.
func (fe *Fencing) recordBoot(host, bootID string) {
	fe.mu.Lock()
	defer fe.mu.Unlock()
	fe.boots[host] = bootID
}

// sameHost verifies a new boot ID by calling the host back. Two hosts with one name would never query each other.
func (fe *Fencing) sameHost(ctx context.Context, host, bootID string) error {
	fe.mu.Lock()
	known := fe.boots[host] == bootID
	fe.mu.Unlock()
	if known {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	there, err := api.CallHello.Do(short, fe.Remote, host, api.None{})
	switch {
	case err != nil:
		return api.Errorf(api.KindUnknown, "%s cannot connect back to %s to verify that the host name is unique (%s); run %s",
			fe.Host, host, executor.PeerMessage(err), api.AdviseOn(fe.Host, "virtlvm peer test %s", host))
	case there.BootID != bootID:
		return api.Errorf(api.KindLocking, "two hosts are named %s: the one that contacted %s is not the one reachable under that name; set a unique our_host_name in /etc/sanlock/sanlock.conf on each host", host, fe.Host)
	}
	fe.recordBoot(host, bootID)
	return nil
}

// helloTimeout bounds the call back to a host that is waiting for an answer.
const helloTimeout = 10 * time.Second

// dropFenced removes a declaration, but not a newer one.
func (fe *Fencing) dropFenced(ctx context.Context, f model.Fenced) error {
	if err := fe.Journal.DropFenced(ctx, f.Host); err != nil {
		return err
	}
	fe.mu.Lock()
	defer fe.mu.Unlock()
	if fe.fenced[f.Host] == f {
		delete(fe.fenced, f.Host)
	}
	return nil
}

// Restore loads the declarations of this boot. If they are unreadable, no host is fenced.
func (fe *Fencing) Restore(ctx context.Context) {
	all, err := fe.Journal.Fenced(ctx)
	if err != nil {
		fe.Log.Error("cannot read the fenced hosts; treating no host as fenced", "err", err)
		return
	}
	for _, f := range all {
		if f.Here == fe.BootID {
			fe.mu.Lock()
			fe.fenced[f.Host] = f
			fe.mu.Unlock()
			continue
		}
		// The other host may have returned while this one was down.
		if err := fe.Journal.DropFenced(ctx, f.Host); err != nil {
			fe.Log.Error("cannot delete a fencing declaration from a previous boot; ignoring it", "host", f.Host, "err", err)
		}
		fe.Health.Event(api.EventHost, f.Host, fmt.Sprintf("%s was declared fenced (by %s, at %s) before this host rebooted and is no "+
			"longer considered fenced; if it is still powered off, run %s again",
			f.Host, f.By, time.UnixMilli(f.At).Local().Format(time.DateTime), api.Advise("virtlvm host fenced %s", f.Host)))
	}
}
