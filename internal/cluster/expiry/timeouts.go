// Package expiry keeps this host from taking the locks of a failed host before that one's watchdog has fired.
//
// sanlock assumes that all hosts have the same watchdog timeout, and stores it nowhere. A host with a shorter one would be granted
// the leases of a host that may still write. So each host asks the others for their timeouts while they are alive (Timeouts), counts
// a host as failing until the longer one has passed (lease.Reader), and requests none of its locks before (Guard).
package expiry

import (
	"context"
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
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
)

const (
	usualPause = 30 * time.Second
	// closePause applies if a timeout is not the default. No host can join a lockspace and expire within it.
	closePause = 10 * time.Second
	askTimeout = 5 * time.Second
)

var callTimeout = api.PeerCall[api.None, report]{Path: "/v1/peer/watchdog-timeout"}

// report is the watchdog timeout of a host.
type report struct {
	Seconds int `json:"seconds"`
	// Generations are those of its host leases, by VG. A new timeout needs a restart of sanlock, which begins new ones.
	Generations map[string]int64 `json:"generations"`
}

func (r report) covers(vg string, h lease.Host) bool {
	return r.Seconds > 0 && r.Generations[vg] == h.Gen
}

// document is the stored state.
type document struct {
	Version int               `json:"version"`
	Own     int               `json:"own"` // seconds; 0 if unknown
	Hosts   map[string]report `json:"hosts,omitempty"`
}

// Timeouts knows the watchdog timeouts of the hosts. Call Load first. It is safe for concurrent use.
type Timeouts struct {
	StateDir string
	Sanlock  func(context.Context) (lease.Daemon, error)
	// Hosts is lease.Reader.Hosts.
	Hosts func(ctx context.Context, vg string) (map[int]lease.Host, error)
	Peers api.Caller

	refreshing sync.Mutex
	stored     document // under refreshing

	mu    sync.Mutex
	known document // its map is replaced, never changed
	// noneSlower is set if the last survey has found no living host with a longer timeout.
	noneSlower bool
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
	if last.covers(vg, h) {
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
		if last := t.known.Hosts[m.Name]; last.covers(m.vg, m.Host) {
			found.Others[m.Name] = last.Seconds
		} else if _, isListed := found.Others[m.Name]; !isListed {
			found.Others[m.Name] = 0
		}
	}
	return found, err
}

// observe returns this host's report, and the other hosts that are not dead. With an error, both may be incomplete.
func (t *Timeouts) observe(ctx context.Context) (own report, others []member, failed error) {
	sanlock, err := t.Sanlock(ctx)
	if err != nil || !sanlock.Running {
		return report{}, nil, err
	}
	own = report{Seconds: sanlock.FireTimeout(), Generations: map[string]int64{}}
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
func (t *Timeouts) judge(own report, members []member, isComplete bool) {
	isSlower := func(m member) bool { return t.Of(m.vg, m.Host) > own.Seconds }
	noneSlower := isComplete && len(own.Generations) > 0 && !slices.ContainsFunc(members, isSlower)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.noneSlower = noneSlower
	if own.Seconds > 0 {
		t.known.Own = own.Seconds
	}
}

// refresh asks the hosts whose reports are missing or outdated, and stores the result.
func (t *Timeouts) refresh(ctx context.Context, members []member) {
	t.refreshing.Lock()
	defer t.refreshing.Unlock()
	known := t.snapshot()
	var due []string
	for _, m := range members {
		if m.State != model.HostFail && m.Name != "" && !known.Hosts[m.Name].covers(m.vg, m.Host) {
			due = append(due, m.Name)
		}
	}
	slices.Sort(due)
	due = slices.Compact(due)

	hosts.Tell(ctx, hosts.Group{Names: due, Timeout: askTimeout}, t.ask).Log(ctx, "ask a host for its watchdog timeout")
	tolerate.Log(ctx, "store the watchdog timeouts", t.store())
}

func (t *Timeouts) ask(ctx context.Context, host string) error {
	answer, err := callTimeout.Do(ctx, t.Peers, host, api.None{})
	if err != nil || answer.Seconds == 0 {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	reports := map[string]report{}
	maps.Copy(reports, t.known.Hosts)
	reports[host] = answer
	t.known.Hosts = reports
	return nil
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

// PeerRoute answers the other hosts.
func (t *Timeouts) PeerRoute() api.PeerRoute {
	return callTimeout.Handle(func(ctx context.Context, _ string, _ api.None) (report, error) {
		own, _, err := t.observe(ctx)
		if own.Seconds == 0 {
			return report{}, err
		}
		return own, nil // the caller asks again about a lockspace that could not be read
	})
}
