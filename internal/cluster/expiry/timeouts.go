// Package expiry keeps this host from taking the locks of a failed host before that one's watchdog has fired.
//
// sanlock assumes that all hosts have the same watchdog timeout, and stores it nowhere. A host with a shorter one would be granted
// the leases of a host that may still write. So each host notes the timeouts in the profiles of the others (Timeouts), counts
// a host as failing until the longer one has passed (lease.Reader), and requests none of its locks before (Guard).
package expiry

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

const (
	usualPause = 30 * time.Second
	// closePause applies if a timeout is not the default. No host can join a lockspace and expire within it.
	closePause = 10 * time.Second
	askTimeout = 5 * time.Second
)

// callTimeout is what release 0.6.0 has in place of a profile.
var callTimeout = api.PeerCall[api.None, profile.Watchdog]{Path: "/v1/peer/watchdog-timeout"}

// covers reports whether a timeout is that of a host's present lease.
func covers(w profile.Watchdog, vg string, h lease.Host) bool {
	return w.Seconds > 0 && w.Generations[vg] == h.Gen
}

// document is the stored state. It outlasts a profile that becomes unusable, and release 0.6.0 reads it too.
type document struct {
	Version int                         `json:"version"`
	Own     int                         `json:"own"` // seconds; 0 if unknown
	Hosts   map[string]profile.Watchdog `json:"hosts,omitempty"`
}

// Timeouts knows the watchdog timeouts of the hosts. Call Load first. It is safe for concurrent use.
type Timeouts struct {
	StateDir string
	Sanlock  func(context.Context) (lease.Daemon, error)
	// Hosts is lease.Reader.Hosts.
	Hosts func(ctx context.Context, vg string) (map[int]lease.Host, error)
	Peers api.Caller
	// Fetch is profile.Exchange.Fetch, which passes the answer to Learn.
	Fetch func(ctx context.Context, host string) error

	refreshing sync.Mutex
	stored     document // under refreshing

	mu    sync.Mutex
	known document // its map is replaced, never changed
	// noneSlower is set if the last survey has found no living host with a longer timeout.
	noneSlower bool
	published  profile.Watchdog
}

// Comparison is the result of a survey.
type Comparison struct {
	Own int // seconds; 0 if sanlock does not run
	// Others has the timeouts of the living hosts by name, with 0 for a host that has not told its own.
	Others map[string]int
}

// member is a host in one lockspace.
type member struct {
	vg string
	lease.Host
}

func (t *Timeouts) file() jsondoc.File[document] {
	return jsondoc.File[document]{Path: model.FileWatchdogTimeouts.Path(t.StateDir), Version: model.FileWatchdogTimeouts.Version}
}

// Load reads what a previous daemon has learned.
func (t *Timeouts) Load() error {
	known, _, err := t.file().Read()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.known = known
	return err
}

// Of returns the timeout of a host in seconds. A host that has not reported since it joined the lockspace is given the default,
// or its previous timeout if that was longer.
func (t *Timeouts) Of(vg string, h lease.Host) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.known.Hosts[h.Name]
	if covers(last, vg, h) {
		return last.Seconds
	}
	return max(last.Seconds, lease.DefaultWatchdogTimeout)
}

// own returns this host's timeout in seconds, and whether another host may have a longer one. It does no I/O.
func (t *Timeouts) own() (seconds int, mayBeShorter bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	longest := lease.DefaultWatchdogTimeout
	for _, other := range t.known.Hosts {
		longest = max(longest, other.Seconds)
	}
	return t.known.Own, t.known.Own > 0 && t.known.Own < longest && !t.noneSlower
}

// Pass makes a survey, and returns the time until the next.
func (t *Timeouts) Pass(ctx context.Context) time.Duration {
	found, err := t.Survey(task.TickView(ctx))
	tolerate.Log(ctx, "compare the watchdog timeouts", err) // the alarms about the storage report it
	if found.Own != 0 && found.Own != lease.DefaultWatchdogTimeout {
		return task.UntilTick(ctx, closePause)
	}
	return task.UntilTick(ctx, usualPause)
}

// Survey asks the live hosts that have not reported since they joined a lockspace, and compares all timeouts.
func (t *Timeouts) Survey(ctx context.Context) (Comparison, error) {
	own, members, err := t.observe(ctx)
	t.judge(own, members, err == nil) // before the questions, which take time
	if own.Seconds == 0 {
		return Comparison{}, err
	}
	t.refresh(ctx, members)
	t.judge(own, members, err == nil)

	t.mu.Lock()
	defer t.mu.Unlock()
	found := Comparison{Own: own.Seconds, Others: map[string]int{}}
	for _, m := range members {
		if last := t.known.Hosts[m.Name]; covers(last, m.vg, m.Host) {
			found.Others[m.Name] = last.Seconds
		} else if _, isListed := found.Others[m.Name]; !isListed {
			found.Others[m.Name] = 0
		}
	}
	return found, err
}

// observe returns this host's timeout, and the other hosts that are not dead. With an error, both may be incomplete.
func (t *Timeouts) observe(ctx context.Context) (own profile.Watchdog, others []member, failed error) {
	sanlock, err := t.Sanlock(ctx)
	if err != nil || !sanlock.Running {
		return profile.Watchdog{}, nil, err
	}
	own = profile.Watchdog{Seconds: sanlock.FireTimeout(), Generations: map[string]int64{}}
	for _, vg := range slices.Sorted(maps.Keys(sanlock.Spaces)) {
		hosts, err := t.Hosts(ctx, vg)
		if err != nil {
			failed = err
		}
		for _, h := range hosts {
			if h.Self {
				own.Generations[vg] = h.Gen
			} else if h.State != model.HostDead {
				others = append(others, member{vg, h})
			}
		}
	}
	return own, others, failed
}

// judge notes this host's timeout, and whether another host has a longer one. Without a lockspace, that is still open.
func (t *Timeouts) judge(own profile.Watchdog, members []member, isComplete bool) {
	isSlower := func(m member) bool { return t.Of(m.vg, m.Host) > own.Seconds }
	noneSlower := isComplete && len(own.Generations) > 0 && !slices.ContainsFunc(members, isSlower)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.noneSlower = noneSlower
	if own.Seconds > 0 {
		t.known.Own = own.Seconds
		t.published = own
	}
}

// refresh asks the hosts whose reports are missing or outdated, and stores the result.
func (t *Timeouts) refresh(ctx context.Context, members []member) {
	t.refreshing.Lock()
	defer t.refreshing.Unlock()
	known := t.snapshot()
	var due []string
	for _, m := range members {
		if m.State != model.HostFail && m.Name != "" && !covers(known.Hosts[m.Name], m.vg, m.Host) {
			due = append(due, m.Name)
		}
	}
	slices.Sort(due)
	due = slices.Compact(due)

	hosts.Tell(ctx, hosts.Group{Names: due, Timeout: askTimeout}, t.ask).Log(ctx, "ask a host for its watchdog timeout")
	tolerate.Log(ctx, "store the watchdog timeouts", t.store())
}

func (t *Timeouts) ask(ctx context.Context, host string) error {
	if err := t.Fetch(ctx, host); !errors.Is(err, profile.ErrUnpublished) {
		return err
	}
	answer, err := callTimeout.Do(ctx, t.Peers, host, api.None{})
	if err != nil {
		return err
	}
	t.Learn(host, answer)
	return nil
}

// Learn notes the timeout that a host has published. The next survey stores it.
func (t *Timeouts) Learn(host string, timeout profile.Watchdog) {
	if timeout.Seconds == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]profile.Watchdog{}
	maps.Copy(all, t.known.Hosts)
	all[host] = timeout
	t.known.Hosts = all
	t.noneSlower = t.noneSlower && timeout.Seconds <= t.known.Own
}

// Published returns this host's timeout as of the last survey or Renew.
func (t *Timeouts) Published() profile.Watchdog {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.published
}

// Renew determines the result of Published again.
func (t *Timeouts) Renew(ctx context.Context) error {
	own, _, err := t.observe(ctx)
	if own.Seconds == 0 {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.published = own
	return nil // the other host asks again about a lockspace that could not be read
}

func (t *Timeouts) snapshot() document {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known
}

// store writes the file if it is outdated. The caller holds refreshing.
func (t *Timeouts) store() error {
	known := t.snapshot()
	known.Version = model.FileWatchdogTimeouts.Version
	if reflect.DeepEqual(known, t.stored) {
		return nil
	}
	if err := t.file().Write(known); err != nil {
		return err
	}
	t.stored = known
	return nil
}

// PeerRoute answers the hosts with release 0.6.0.
func (t *Timeouts) PeerRoute() api.PeerRoute {
	return callTimeout.Handle(func(ctx context.Context, _ string, _ api.None) (profile.Watchdog, error) {
		err := t.Renew(ctx)
		return t.Published(), err
	})
}
