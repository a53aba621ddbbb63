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
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

const (
	// askTimeout bounds the question to a holder, which may have failed.
	askTimeout = 3 * time.Second
	// longHold is how long a program may keep a lock without an alarm. By then, LVM has given up on the other hosts.
	longHold = 30 * time.Second
	// CheckFree looks at a lock freeLooks times, freePause apart. An ordinary command holds it for less than a second.
	freeLooks = 4
	freePause = 500 * time.Millisecond

	topicContention = "lock of "
)

var callMetadataLocks = api.PeerCall[api.None, []lease.MetadataLock]{Path: "/v1/peer/metadata-locks"}

// Contention finds the program that keeps the lock of a VG. Every listing and activation takes that lock shared, and every
// change of the metadata exclusively. LVM polls for it for about 23 seconds, and names no holder.
type Contention struct {
	*env.Env
	Health *health.Board
	Remote *executor.Remote
	Scope  *Scope
	Locks  *Locks
	Leases env.Leases

	mu        sync.Mutex
	heldSince map[lease.MetadataLock]time.Duration // uptime at which each local lock was first seen
}

// Explain adds the holder of a VG's lock to the error of an LVM command, if that can be its cause.
func (c *Contention) Explain(ctx context.Context, vg string, err error) error {
	if !lvm.MayBeContended(err) {
		return err
	}
	holder := c.Report(ctx, vg)
	if holder == "" {
		return err
	}
	return lvm.WithHolder(err, holder)
}

// Report describes the holder of a lock that LVM has waited for in vain, and raises an alarm until Clear. It returns ""
// if it finds none.
func (c *Contention) Report(ctx context.Context, vg string) string {
	problem := c.find(context.WithoutCancel(ctx), vg)
	c.Health.Set(topicContention+vg, problem)
	if problem == nil {
		return ""
	}
	return alarm.Text(problem.On(c.Host))
}

// Clear ends the alarm of Report, once LVM has acquired the lock.
func (c *Contention) Clear(vg string) { c.Health.Set(topicContention+vg, nil) }

// ReportOnly is Report for some VGs, and Clear for all others.
func (c *Contention) ReportOnly(ctx context.Context, vgs []lvm.VG) {
	keep := map[string]bool{}
	for _, vg := range vgs {
		keep[topicContention+vg.Name] = c.Scope.IsManaged(vg.Name) && c.Report(ctx, vg.Name) != ""
	}
	c.Health.ClearExcept(topicContention, keep)
}

// Reported returns the texts of the alarms of Report. It runs no program.
func (c *Contention) Reported() (texts []string) {
	for _, vg := range c.Scope.KnownVGs() {
		if text := c.Health.Problem(topicContention + vg); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

// CheckFree fails if another host keeps the lock of a VG. A change that is optional uses it to avoid LVM's long wait.
// An unreadable lease is left to LVM.
func (c *Contention) CheckFree(ctx context.Context, vg string) error {
	if c.Locks.Source(vg) != api.KnownLease {
		return nil
	}
	for look := 1; ; look++ {
		holders, err := c.Leases.MetadataHolders(ctx, vg)
		tolerate.Log(ctx, "read the lock of a volume group", err)
		other := slices.IndexFunc(holders, func(h model.Holder) bool { return !h.Self })
		if other < 0 {
			return nil
		}
		if look == freeLooks {
			return api.Errorf(api.KindLocking, "%s holds the lock of volume group %s", hostName(holders[other]), vg)
		}
		if err := c.Sleep(ctx, freePause); err != nil {
			return err
		}
	}
}

// find looks on this host first. Its own shared lock is no cause, because it may be that of the waiting command.
func (c *Contention) find(ctx context.Context, vg string) *alarm.Problem {
	local, err := c.Leases.Local(ctx)
	tolerate.Log(ctx, "read this host's locks", err)
	if lock, held := strongest(local.Metadata, vg); held && lock.Mode == model.ModeEX {
		return heldByProgram(c.Host, lock)
	}

	holders := c.candidates(ctx, vg)
	problems := env.Map(holders, func(h model.Holder) *alarm.Problem { return c.examine(c.Branch(ctx, "asks "+h.Host), vg, h) })
	for _, problem := range problems {
		if problem != nil {
			return problem
		}
	}
	return nil
}

// candidates returns the other hosts that may hold the lock of a VG, an exclusive holder first. Only sanlock shows a Mode.
func (c *Contention) candidates(ctx context.Context, vg string) (holders []model.Holder) {
	if c.Locks.Source(vg) == api.KnownLease {
		holders, err := c.Leases.MetadataHolders(ctx, vg)
		tolerate.Log(ctx, "read the lock of a volume group", err)
		return slices.DeleteFunc(holders, func(h model.Holder) bool { return h.Self })
	}
	hosts, err := c.Locks.Hosts(ctx, vg)
	tolerate.Log(ctx, "read the hosts of a lockspace", err)
	for _, id := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[id]; !h.Self && h.State == model.HostLive {
			holders = append(holders, model.Holder{Host: h.Name, HostID: id})
		}
	}
	return holders
}

// examine asks a host which of its programs holds the lock. It returns nil unless that host is known to hold it.
func (c *Contention) examine(ctx context.Context, vg string, h model.Holder) *alarm.Problem {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	locks, err := callMetadataLocks.Do(ctx, c.Remote, h.Host, api.None{})
	if lock, held := strongest(locks, vg); held {
		return heldByProgram(h.Host, lock)
	}
	if err == nil || h.Mode == "" {
		return nil
	}

	about := alarm.About{VG: vg, Peer: hostName(h), Name: "a program"}
	about.Remedy = "run 'lvmlockctl --info' there to find it; if that host has failed, the lock expires with its leases"
	if h.State == model.HostFail {
		about.Remedy = "that host has failed, and the lock expires with its leases"
	}
	return alarm.VGLocked.Raise(about)
}

func hostName(h model.Holder) string {
	if h.Host == "" {
		return fmt.Sprint("the host with ID ", h.HostID)
	}
	return h.Host
}

// strongest returns the exclusive lock of a VG, or else one of its shared locks.
func strongest(locks []lease.MetadataLock, vg string) (found lease.MetadataLock, held bool) {
	for _, lock := range locks {
		if lock.VG == vg && !lock.Global && found.Mode != model.ModeEX {
			found = lock
			held = true
		}
	}
	return found, held
}

func heldByProgram(host string, lock lease.MetadataLock) *alarm.Problem {
	about := alarm.About{VG: lock.VG, Peer: host, Name: fmt.Sprintf("%s (pid %d)", strings.TrimSpace(lock.Program), lock.PID)}
	if lock.Global {
		return alarm.GlobalLocked.Raise(about)
	}
	return alarm.VGLocked.Raise(about)
}

// LongHeld reports the locks that every call has found in the same hands for longHold. locks are those of this host now.
func (c *Contention) LongHeld(locks []lease.MetadataLock) (problems []*alarm.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.heldSince
	c.heldSince = map[lease.MetadataLock]time.Duration{}
	for _, lock := range locks {
		since, seen := before[lock]
		if !seen {
			since = c.Uptime()
		}
		c.heldSince[lock] = since

		matters := lock.Mode == model.ModeEX || !lock.Global
		isReported := !lock.Global && c.Health.Problem(topicContention+lock.VG) != ""
		if matters && !isReported && c.Uptime()-since >= longHold && c.Scope.IsManaged(lock.VG) {
			problems = append(problems, heldByProgram(c.Host, lock))
		}
	}
	return problems
}

// PeerRoute tells other hosts which programs hold locks here.
func (c *Contention) PeerRoute() api.PeerRoute {
	return callMetadataLocks.Handle(func(ctx context.Context, _ string, _ api.None) ([]lease.MetadataLock, error) {
		local, err := c.Leases.Local(ctx)
		return local.Metadata, err
	})
}
