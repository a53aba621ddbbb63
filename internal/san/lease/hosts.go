package lease

import (
	"cmp"
	"context"
	"maps"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
)

// Host is a host of a lockspace as this host's sanlock sees it.
type Host struct {
	ID int
	// Name is the host's our_host_name, or sanlock's default of a random UUID followed by the start of the host name.
	// It is empty if unknown.
	Name string
	Gen  int64 // generation; incremented each time the host joins
	// State is sanlock's state, with these differences: a host that left cleanly is dead (it holds nothing), one
	// that missed more than one renewal is failing before sanlock reports it, and it is failing until its own watchdog has
	// fired, even if this host has a shorter timeout. It is then dead without waiting for this host's next renewal.
	State     model.HostState
	LastLive  int // last observed renewal, in seconds of the local CLOCK_MONOTONIC; 0 if never
	IOTimeout int // its io_timeout, seconds
	// FreeIn is the time until a failing host's leases expire, in seconds and at least 1. It is 0 for other hosts,
	// and for one whose leases never expire by time.
	FreeIn int
	// NoTimeout is set if its leases never expire, so that only fencing frees them.
	NoTimeout bool
	Self      bool // this host
	Left      bool // it is dead because it has released its host lease
}

// sanlock timing (timeouts.c). A host renews every 2 x io_timeout, and is dead once deadFactor x io_timeout plus its
// watchdog timeout have passed since the last renewal.
const (
	deadFactor   = 8
	silentFactor = 3 // more than one renewal missed, with room for jitter
	defaultIO    = 10
)

// Hosts lists the hosts in a VG's lockspace by host ID, using `sanlock client host_status -D` and, unless nothing has changed,
// `sanlock client gets -h 1`.
// Right after the lockspace starts, names and generations that sanlock lacks are read from disk. sanlock's
// in-memory table may lag by one renewal (2 x io_timeout).
//
// It returns an error of kind locking if the lockspace is not started or sanlock is not running.
func (r *Reader) Hosts(ctx context.Context, vg string) (map[int]Host, error) {
	hosts, err := r.sharedHosts(ctx, vg)
	if err != nil {
		return nil, wrapError(err, "cannot read the hosts of volume group %s", vg)
	}
	return hosts, nil
}

// sharedHosts takes sanlock's reports from the context's view, if it has them.
func (r *Reader) sharedHosts(ctx context.Context, vg string) (map[int]Host, error) {
	// The time of the view's first report.
	//nolint:errcheck // the function returns no error
	at, _ := view.Read(ctx, r, view.Stamp{At: r.monotonic()}, func() (time.Duration, error) { return r.monotonic(), nil })
	hosts, err := r.readHosts(ctx, vg)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		delete(r.known, vg)
		delete(r.verdicts, vg)
	} else if at >= r.known[vg].at {
		r.known[vg] = knownHosts{maps.Clone(hosts), at}
	}
	return hosts, err
}

// hosts reads the table anew, whatever the context's view contains, because it must be newer than a lease.
func (r *Reader) hosts(ctx context.Context, vg string) (map[int]Host, error) {
	return r.sharedHosts(view.With(ctx, nil), vg)
}

// knownHosts is the cached host table of a lockspace, with the time it was read.
type knownHosts struct {
	hosts map[int]Host
	at    time.Duration // monotonic
}

// names reports whether the cache identifies a holder in exactly its generation. The liveness of a remote host
// expires.
func (k knownHosts) names(h model.Holder, now, age time.Duration) bool {
	host, ok := k.hosts[h.HostID]
	return ok && host.Gen == h.Gen && host.Name != "" && (host.Self || host.State == model.HostLive && now-k.at <= age)
}

// status runs a "sanlock client" action that reports all lockspaces, once per view.
func (r *Reader) status(ctx context.Context, args ...string) (string, error) {
	type key struct {
		reader *Reader
		action string
	}
	query := func() (string, error) { return r.sanlock(ctx, append([]string{"client"}, args...)...) }
	if view.Of(ctx) == nil { // as in the CLI, whose readers have no clock
		return query()
	}
	return view.Read(ctx, key{r, args[0]}, view.Stamp{At: r.monotonic()}, query)
}

func (r *Reader) readHosts(ctx context.Context, vg string) (map[int]Host, error) {
	out, err := r.status(ctx, "host_status", "-D")
	if err != nil {
		return nil, err
	}
	table, err := parseHostStatus(out, lockspacePrefix+vg)
	if err != nil {
		return nil, err
	}
	seen, err := r.states(ctx, vg, table)
	if err != nil {
		return nil, err
	}
	hosts := merge(table, seen)
	r.applyWatchdogTimeouts(ctx, vg, table, hosts, seen.self)
	if complete(hosts) && seen.ready {
		return hosts, nil
	}
	if err := r.fromDisk(ctx, vg, hosts, seen.self); err != nil && !seen.ready {
		return nil, err
	}
	return hosts, nil
}

// states returns sanlock's judgement of the hosts in a table.
func (r *Reader) states(ctx context.Context, vg string, table []hostStatus) (gets, error) {
	if seen, stands := r.standingVerdict(vg, table); stands {
		return seen, nil
	}
	out, err := r.status(ctx, "gets", "-h", "1")
	if err != nil {
		return gets{}, err
	}
	seen, err := parseGets(out, lockspacePrefix+vg)
	r.keepVerdict(vg, table, seen)
	return seen, err
}

// merge combines the output of both commands. They ran at different times, so the newer generation wins and a state
// applies only to its own generation.
func merge(table []hostStatus, seen gets) map[int]Host {
	hosts := map[int]Host{}
	for _, s := range table {
		h := Host{
			ID: int(s.id), Name: s.name, Gen: s.gen, State: model.HostUnknown,
			LastLive: int(s.lastLive), IOTimeout: int(s.ioTimeout), Self: int(s.id) == seen.self, NoTimeout: s.noTimeout != 0,
		}
		h.IOTimeout = cmp.Or(h.IOTimeout, defaultIO)
		other, ok := seen.hosts[h.ID]
		switch {
		case ok && other.gen > h.Gen:
			h.Gen, h.State = other.gen, other.state
		case s.timestamp == 0 && s.gen > 0:
			h.State = model.HostDead // sanlock resets the timestamp of a host that has left
			h.Left = true
		case ok && other.gen == h.Gen:
			h.State = other.state
			h.checkRenewal(s)
		}
		hosts[h.ID] = h
	}
	for id, s := range seen.hosts {
		if _, ok := hosts[id]; !ok {
			hosts[id] = Host{ID: id, Gen: s.gen, State: s.state, IOTimeout: defaultIO, Self: id == seen.self}
		}
	}
	return hosts
}

// checkRenewal evaluates the time since a host's last renewal.
func (h *Host) checkRenewal(s hostStatus) {
	if h.Self {
		if h.State == model.HostUnknown { // sanlock 5 reports that until the next renewal
			h.State = model.HostLive
		}
		return
	}
	if h.State == model.HostLive && s.lastCheck-s.lastLive > silentFactor*int64(h.IOTimeout) {
		h.State = model.HostFail
	}
	if h.State == model.HostFail && h.LastLive > 0 && !h.NoTimeout {
		h.FreeIn = 1 // at least
	}
}

// complete reports whether every host has a name.
func complete(hosts map[int]Host) bool {
	for _, h := range hosts {
		if h.Name == "" {
			return false
		}
	}
	return len(hosts) > 0
}

// fromDisk adds names and newer generations from the on-disk host leases. A single read does not show whether such a
// host is alive.
func (r *Reader) fromDisk(ctx context.Context, vg string, hosts map[int]Host, self int) error {
	rows, err := r.hostLeases(ctx, vg)
	if err != nil {
		return err
	}
	for _, row := range rows {
		if !row.delta {
			continue
		}
		h, known := hosts[row.owner]
		if !known || row.gen > h.Gen {
			h = Host{ID: row.owner, Gen: row.gen, State: model.HostUnknown, IOTimeout: defaultIO, Self: row.owner == self}
			switch {
			case row.timestamp == 0:
				h.State = model.HostDead
				h.Left = true
			case h.Self:
				h.State = model.HostLive
			}
		}
		h.Name = row.resource
		hosts[row.owner] = h
	}
	return nil
}
