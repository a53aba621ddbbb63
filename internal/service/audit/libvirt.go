package audit

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/peer/hosts"
)

// peerTimeout limits the search for the user behind a migration.
const peerTimeout = 15 * time.Second

// causes lists the verbs of virsh and the command types that lead to each of them.
var causes = map[string]struct{ verbs, kinds []string }{
	api.LogLibvirtStart:   {[]string{"start", "create", "restore"}, []string{api.KindGuestStart, api.KindGuestReboot}},
	api.LogLibvirtStop:    {[]string{"destroy", "shutdown", "save", "managedsave"}, []string{api.KindGuestStop, api.KindGuestReboot}},
	api.LogLibvirtMigrate: {[]string{"migrate"}, []string{api.KindGuestMigrate, api.KindGuestMove}},
}

// action is something that libvirt does with a guest.
type action struct {
	Command string `json:"command"`
	Guest   string `json:"guest"`
	UUID    string `json:"uuid"`
}

// actor is what a host knows about the cause of an action.
type actor struct {
	Ours  bool   `json:"ours,omitempty"`  // it is virtlvm itself, whose command has an entry if a person has submitted it
	Virsh bool   `json:"virsh,omitempty"` // it is somebody's virsh
	User  string `json:"user,omitempty"`
}

var callActor = api.PeerCall[action, actor]{Path: "/v1/peer/audit/actor"}

// Libvirt derives entries from the calls of libvirt's hook. The destination records a migration.
type Libvirt struct {
	Log *Log
	// Restart describes the automatic restart of a guest on this host, if one is in progress.
	Restart func(guest, uuid string) (_ Restart, isRestarting bool)
	// HasCrashed reports whether the end of a guest is due to a crash that has its own entry.
	HasCrashed func(uuid string) bool
	// Age returns how long ago a hook was called, which is long if the call was spooled.
	Age func(api.Stamp) time.Duration

	mu       sync.Mutex
	attempts map[string]*attempt // by UUID
	arrivals map[string]arrival  // likewise
	work     sync.WaitGroup
}

// attempt is a start or an incoming migration that has not succeeded yet, or a stop before its release hook.
type attempt struct {
	action
	began time.Time
	// answered is when the migrate hook was allowed.
	answered time.Time
	actor    func() actor // waits for the search
	refused  bool
}

// PeerRoute answers the destination of a migration.
func (v *Libvirt) PeerRoute() api.PeerRoute {
	return callActor.Handle(func(ctx context.Context, _ string, a action) (actor, error) { return v.localActor(ctx, a), nil })
}

// Hook passes a call to decide, and records its effect in the background.
func (v *Libvirt) Hook(ctx context.Context, call api.HookCall, decide func() api.HookVerdict) api.HookVerdict {
	uuid, err := domain.UUID(call.XML)
	if err != nil || strings.HasPrefix(call.Guest, api.TestGuestPrefix) {
		return decide()
	}
	ctx = context.WithoutCancel(ctx)
	v.mu.Lock()
	a := v.attemptOf(ctx, call, uuid)
	v.mu.Unlock()
	verdict := decide()
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case a == nil, a.refused, a.Command == api.LogLibvirtStop:
	case !verdict.Allow:
		a.refused = true // libvirt goes on to call "stopped"
		v.record(a, api.AuditRefused, verdict.Message)
	case call.Op == "migrate":
		a.answered = v.Log.Now()
	case call.Op == api.OpStopped:
		v.record(a, api.AuditFailed, "")
	}
	hasStarted := call.Op == api.OpStarted && verdict.Allow
	if call.Op == api.OpRelease || hasStarted {
		delete(v.attempts, uuid)
	}
	return verdict
}

// attemptOf returns the attempt to which a call belongs or that it begins, or nil.
func (v *Libvirt) attemptOf(ctx context.Context, call api.HookCall, uuid string) *attempt {
	const betweenCalls = 2 * time.Minute // "migrate" and "restore" precede "prepare", but nothing follows an offline migration
	a, begins := v.attempts[uuid], ""
	switch call.Op {
	case "migrate":
		begins = api.LogLibvirtMigrate
	case "restore":
		begins = api.LogLibvirtStart
	case "prepare":
		begins = api.LogLibvirtStart
		isPending := a != nil && !a.refused && v.Log.Now().Sub(a.began) < betweenCalls
		if isPending && (a.Command == api.LogLibvirtStart || a.continuesWith(call, v.Log.Now())) {
			begins = ""
		}
	case "stopped":
		if a == nil { // a virsh that waits for the stop is gone by the release
			begins = api.LogLibvirtStop
		}
	}
	if begins == "" {
		return a
	}
	a = &attempt{action: action{begins, call.Guest, uuid}, began: v.Log.Now()}
	a.actor = v.search(ctx, a.action)
	if v.attempts == nil {
		v.attempts = map[string]*attempt{}
	}
	v.attempts[uuid] = a
	return a
}

// search looks for the actor in the background, while its process still exists.
func (v *Libvirt) search(ctx context.Context, a action) func() actor {
	var found actor
	done := make(chan struct{})
	v.work.Go(func() {
		defer close(done)
		found = v.findActor(ctx, a)
	})
	return func() actor {
		<-done
		return found
	}
}

// continuesWith reports whether a prepare hook belongs to a migration. Only a guest with managed volumes has a grant.
func (a *attempt) continuesWith(prepare api.HookCall, now time.Time) bool {
	const atOnce = 5 * time.Second // a start can follow an offline migration
	return a.Command == api.LogLibvirtMigrate && (hasGrant(prepare) || now.Sub(a.answered) < atOnce)
}

func hasGrant(call api.HookCall) bool {
	_, found, _ := domain.GrantOf(call.XML) //nolint:errcheck // the hook refuses an invalid grant
	return found
}

// record stores the entry of an attempt, unless that is virtlvm's own.
func (v *Libvirt) record(a *attempt, result, reason string) {
	v.work.Go(func() {
		by := a.actor()
		if by.Ours {
			return
		}
		e := a.entry()
		e.Time = a.began
		e.User = by.User
		e.Result = result
		e.Detail = strings.TrimSuffix(by.client()+": "+reason, ": ")
		v.Log.record(e)
	})
}

func (a action) entry() api.LogEntry {
	return api.LogEntry{Type: a.Command, Object: a.Guest, Guests: []string{a.Guest}, UUIDs: map[string]string{a.Guest: a.UUID}}
}

func (a actor) client() string {
	if a.Virsh {
		return "by virsh"
	}
	return "by virsh or another client of libvirt"
}

// findActor also asks the other hosts about a migration.
func (v *Libvirt) findActor(ctx context.Context, a action) actor {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	here := v.localActor(ctx, a)
	if a.Command != api.LogLibvirtMigrate || here != (actor{}) {
		return here
	}
	actors, missing := hosts.Ask(ctx, hosts.Others(ctx, v.Log.Cluster, v.Log.Host), v.Log.Peers, callActor, nil, a)
	missing.Log(ctx, "ask a host who has migrated a guest") // the user may remain unknown
	return cmp.Or(actors.Values()...)
}

func (v *Libvirt) localActor(ctx context.Context, a action) (found actor) {
	if _, isRestarting := v.Restart(a.Guest, a.UUID); isRestarting && a.Command == api.LogLibvirtStart {
		return actor{Ours: true}
	}
	var users []string
	for _, p := range v.Log.virshProcesses() {
		switch {
		case !p.args.Runs(causes[a.Command].verbs, a.Guest, a.UUID):
		case p.ours:
			found.Ours = true
		default:
			users = append(users, v.Log.User(p.pid, p.uid))
		}
	}
	switch users = api.SortedSet(users); {
	case found.Ours:
	case len(users) == 1:
		found = actor{Virsh: true, User: users[0]}
	case len(users) > 1:
		found.Virsh = true
	default:
		found.Ours = v.hasCommand(ctx, a)
	}
	return found
}

// hasCommand reports whether a command explains an action. A guest.stop can end just before libvirt calls the hook.
func (v *Libvirt) hasCommand(ctx context.Context, a action) bool {
	const limit, lag = 500, 3 * time.Second
	open, err := v.Log.Commands().List(ctx, api.CommandFilter{Limit: limit, Submitted: true, States: []string{api.StateOpen}})
	tolerate.Log(ctx, "list the commands for the audit log", err)
	newest, err := v.Log.Commands().List(ctx, api.CommandFilter{Limit: 20, Submitted: true})
	tolerate.Log(ctx, "list the commands for the audit log", err)
	return slices.ContainsFunc(append(open, newest...), func(c api.Command) bool {
		current := c.Finished.IsZero() || a.Command == api.LogLibvirtStop && v.Log.Now().Sub(c.Finished) < lag
		return current && slices.Contains(causes[a.Command].kinds, c.Kind) && slices.Contains(c.Targets, a.Guest)
	})
}
