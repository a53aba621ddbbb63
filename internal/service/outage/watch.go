// Package outage records in the cluster's log when a host has failed, fallen silent, shut down, booted and returned, why, and which
// guests have crashed with it. It only observes: no lock, restart or alarm depends on it. docs/development/outages.md has the protocol.
//
// Each host keeps in memory what it has seen of the others: their leases, their answers and their last signs. While a host is in
// trouble, each observer compares that with the log, and adds what is missing. The IDs of the entries follow from the host and its boot,
// so all observers write the same entries.
package outage

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/service/signs"
)

// attention is how long after a change the log is compared with the observations. Revisions by several hosts can overwrite each other.
const attention = 3 * time.Minute

// Log is the part of clusterlog.Log that has the outages.
type Log interface {
	Record(api.LogEntry) api.LogEntry
	Revise(api.LogEntry) api.LogEntry
	Get(id string) (api.LogEntry, bool)
	Find(f api.LogFilter, types ...string) ([]api.LogEntry, error)
	Sync(context.Context)
}

// Run is the open run of a registered guest.
type Run struct {
	Name, UUID string
	Host, Boot string // Boot is empty if it is unknown
}

// Options are the dependencies of a Watch.
type Options struct {
	Host, Boot        string
	Log               Log
	Peers             api.Caller
	Now               func() time.Time
	Uptime, Monotonic func() time.Duration
	// CallTimeout must exceed the time of a connection attempt, so that a call ends with the reason for its failure.
	CallTimeout func() time.Duration
	Figures     func() api.HostFigures
	// Runs returns the open runs of the registered guests, from memory.
	Runs func() []Run
}

// Watch is the part of one host. It is safe for concurrent use.
type Watch struct {
	Options

	started time.Time
	urgent  chan struct{} // this host has signs that cannot wait for the next round
	judging chan struct{} // held while the log is compared and changed

	mu    sync.Mutex
	own   own
	hosts map[string]*observed // including this one
}

// observed is what this host knows of a host. Its times are by the clock of this host.
type observed struct {
	life   life               // the latest boot that has answered
	former life               // the one before
	leases map[string]renewal // by VG
	// hasLeft is set from the release of its last lease until it answers.
	hasLeft bool
	// runs are its registered guests as they were when a lease began to fail. A restart changes their records.
	runs []Run
	// lost are those of one boot that this host has restarted, by UUID.
	lost map[string]Run

	misses     int       // calls that have failed since its last answer
	quietSince time.Time // the first of them, or the last answer that another host has had, if that is later
	contact    string    // the outcome of those calls, or api.ContactAnswers

	judgeUntil time.Time
}

// life is one boot of a host, with its last signs.
type life struct {
	boot       string
	booted     time.Time // zero for a host with 0.6.0, as are the signs
	started    time.Time // of its daemon
	lastAnswer time.Time
	figures    []api.HostFigures
	lines      []api.HostLine
	guests     []api.OutageGuest // those that are not registered
}

// renewal is the host lease of a host in one VG.
type renewal struct {
	state model.HostState
	left  bool
	// seen is when this host last saw it renewed. It is zero if that was before the start of the daemon.
	seen time.Time
	// lag is the time by which seen can follow the renewal.
	lag time.Duration
	// failedAt is when it was first found failing or expired.
	failedAt time.Time
}

func (r renewal) isLive() bool { return r.state == model.HostLive }

func (r renewal) isLost() bool {
	return r.state == model.HostFail || (r.state == model.HostDead && !r.left)
}

// New returns a Watch.
func New(o Options) *Watch {
	return &Watch{
		Options: o, urgent: make(chan struct{}, 1), started: o.Now(), judging: make(chan struct{}, 1), hosts: map[string]*observed{},
	}
}

// of returns what is known of a host. The caller holds the mutex.
func (w *Watch) of(host string) *observed {
	if w.hosts[host] == nil {
		// An earlier daemon may have left an outage open.
		w.hosts[host] = &observed{leases: map[string]renewal{}, lost: map[string]Run{}, judgeUntil: w.Now().Add(time.Minute)}
	}
	return w.hosts[host]
}

// update changes what is known of a host.
func (w *Watch) update(host string, change func(*observed)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w.of(host))
}

// snapshot returns a copy of what is known of a host. The slices in it are never changed in place.
func (w *Watch) snapshot(host string) observed {
	w.mu.Lock()
	defer w.mu.Unlock()
	var known observed
	if w.hosts[host] != nil {
		known = *w.hosts[host]
	}
	known.leases = maps.Clone(known.leases)
	known.lost = maps.Clone(known.lost)
	return known
}

// hostsWith returns the other hosts that have a property, sorted.
func (w *Watch) hostsWith(property func(*observed) bool) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, h := range w.hosts {
		if name != w.Host && property(h) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Leases takes the hosts of each lockspace that could be read, calls those whose leases have ended, and brings the log up to date.
func (w *Watch) Leases(ctx context.Context, tables map[string][]lease.Host) {
	for _, host := range w.noteLeases(tables) {
		runs := slices.DeleteFunc(w.Runs(), func(run Run) bool { return run.Host != host })
		w.update(host, func(h *observed) { h.runs = runs })
	}
	w.call(ctx, w.hostsWith((*observed).needsCall))
	w.judgeAll(ctx)
}

// needsCall reports whether a host has lost or released its leases, and may still be running. The second failure tells the reason,
// because the first is usually that of an open connection.
func (h *observed) needsCall() bool {
	isFailing := h.anyLease(func(r renewal) bool { return r.state == model.HostFail })
	hasExpired := h.anyLease(renewal.isLost) && !h.anyLease(renewal.isLive) && !h.life.lastAnswer.IsZero()
	return (isFailing || hasExpired || h.hasLeft) && h.misses < 2
}

func (h *observed) anyLease(property func(renewal) bool) bool {
	for _, r := range h.leases {
		if property(r) {
			return true
		}
	}
	return false
}

// noteLeases returns the hosts that have begun to fail.
func (w *Watch) noteLeases(tables map[string][]lease.Host) (failing []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.Now()
	monotonic := w.Monotonic()
	listed := map[[2]string]bool{}
	for vg, table := range tables {
		isCurrent := !slices.ContainsFunc(table, func(member lease.Host) bool { return isOwnRenewalOverdue(member, monotonic) })
		for _, member := range table {
			name := member.Name
			if member.Self {
				name = w.Host
			}
			listed[[2]string{name, vg}] = true
			if h := w.of(name); (isCurrent || member.Self) && h.noteLease(vg, h.leases[vg].next(member, now, monotonic), now) {
				failing = append(failing, name)
			}
		}
	}

	// A host that was removed, and a VG that cannot be read, prove nothing. The age of this host's last renewal remains a sign.
	for name, h := range w.hosts {
		maps.DeleteFunc(h.leases, func(vg string, r renewal) bool {
			return !listed[[2]string{name, vg}] && (name != w.Host || now.Sub(r.seen) > signs.Life)
		})
	}
	return failing
}

// isOwnRenewalOverdue reports whether this host has stopped reading the lockspace. Its sanlock then takes all others for failing.
func isOwnRenewalOverdue(member lease.Host, monotonic time.Duration) bool {
	const twoRenewals = 4 // times the I/O timeout
	return member.Self && member.LastLive > 0 && int(monotonic.Seconds())-member.LastLive > twoRenewals*member.IOTimeout
}

// noteLease reports whether the lease has begun to fail.
func (h *observed) noteLease(vg string, after renewal, now time.Time) bool {
	before := h.leases[vg]
	h.leases[vg] = after
	if (after.state != before.state && before.state != "") || after.state == model.HostFail {
		h.judgeUntil = now.Add(attention)
	}
	if after.left && before.isLive() {
		h.hasLeft = !h.anyLease(renewal.isLive)
	}
	if !h.anyLease(renewal.isLost) {
		h.runs = nil
	}
	return after.isLost() && !before.isLost()
}

// next applies an entry of sanlock's table.
func (r renewal) next(member lease.Host, now time.Time, monotonic time.Duration) renewal {
	if member.State == model.HostUnknown { // sanlock has yet to determine it
		return renewal{state: model.HostUnknown}
	}
	wasSeen := !r.seen.IsZero()
	r.state = member.State
	r.left = member.Left
	r.lag = 2 * time.Duration(member.IOTimeout) * time.Second

	// For a host that it has never seen renew, sanlock reports the time of its first look.
	reported := now.Add(time.Duration(member.LastLive)*time.Second - monotonic)
	switch {
	case member.LastLive > 0 && r.isLive():
		r.seen = reported
	case member.LastLive > 0 && wasSeen:
		r.seen = latestOf(r.seen, reported)
	case r.isLive(): // with dlm
		r.seen = now
	}

	if !r.isLost() {
		r.failedAt = time.Time{}
	} else if r.failedAt.IsZero() {
		r.failedAt = now
	}
	return r
}
