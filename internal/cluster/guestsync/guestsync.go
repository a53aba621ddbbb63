// Package guestsync keeps this host's definitions, NVRAM and TPM state of registered guests in step with their records
// on the shared storage, and records their runs.
//
// A registered guest holds its record like a disk, so the record's lock excludes every start of the guest elsewhere.
// Only the holder of that lock writes: the host that runs the guest, or any host for a moment while it is stopped.
//
// Each host has a copy of every registered guest, and a note with the bases of that copy: the versions in which the copy
// and the record last agreed. The bases tell an edit, which is stored, from an outdated copy, which is replaced.
//
// The protocols are described in the files that drive them:
//
//	update.go        the update of a record, which the others build on
//	register.go      registration
//	unregister.go    unregistration
//	start.go         the start of a guest, with the installation of its state
//	install.go       the installation of a definition
//	arrival.go       the arrival of a migrating guest
//	departure.go     the state of a guest that is migrating away
//	end.go           the end of a run
//	stop_request.go  the request to stop a guest
//	move.go          the move of a record
//	rename.go        the rename of a guest that is not registered
//	delete.go        deletion
//	variables.go     the replacement of UEFI variables
//
// Package statesync looks after the state of a guest that is not registered. states.go connects the two.
//
// The locks of this package are acquired in this order:
//
//  1. The turn of a guest's definition (definition.Local.Change) serializes all changes to it on this host. It spans calls
//     to libvirt, so no hook waits for it.
//  2. A guest's turn (Registry.inTurn) serializes the changes to its record and its local state. It spans LVM and peer
//     calls, but no call to libvirt. Package statesync takes the same turn.
//  3. The mutex of the notes, and then that of the former notes; or that of package statesync. They span access to local files.
//  4. Registry.mu, and then files.mu. They guard memory only, as does hosts.mu.
package guestsync

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lvm"
)

// Libvirt is the part of rpc.Virt that the registry uses. It is never called on a hook's path, nor while a guest's
// turn is taken, because a hook may be waiting for that turn.
type Libvirt interface {
	Start(ctx context.Context, uuid string) error
	RemoveManagedSave(ctx context.Context, uuid string) error
	// ShutoffReason returns the reason in the words of the release hook, or "" while the guest is active.
	ShutoffReason(ctx context.Context, uuid string) (string, error)
}

// Options are the dependencies of a Registry.
type Options struct {
	Libvirt Libvirt
	Local   definition.Local // changes the definitions
	Guests  env.Guests
	// Absent, if set, reports whether Guests would certainly not find a guest. It reads no status file.
	Absent      func(uuid string) bool
	Resolver    *domain.Resolver
	Definitions string // libvirt's directory
	// Defined reads the definitions in that directory.
	Defined func() ([]*domain.Domain, error)
	Select  func(name, uuid string) ([]*domain.Domain, error) // optional; see lookup.Shortcuts
	Saved   string                                            // libvirt's directory of managed-save images; by default the usual one
	State   string                                            // virtlvm's state directory
	Dir     string                                            // for this host's notes and copies of conflicting definitions
	// Watchdog returns an error unless this host is reset when it loses its leases.
	Watchdog func(context.Context) error
	// RequireWatchdog returns an error if this host must not run guests for lack of a watchdog.
	RequireWatchdog func(context.Context) error
	// Yield, if set, interrupts the scheduled backup of a stopped guest.
	Yield func(ctx context.Context, guest string) bool
	// Finish adapts a definition to its images as they are now. An earlier release may have stored one that libvirt refuses.
	Finish func(ctx context.Context, doc []byte) ([]byte, error)
	// Recover resolves what an interrupted command has left of a guest, and reports whether there was such a command.
	Recover func(ctx context.Context, uuid string) (found bool, err error)
	// Reserve makes room for recording the end of a run or for an automatic restart, if the local disk is full.
	Reserve func(context.Context)
	// CheckVolume is lunwatch.Watch.CheckVolume.
	CheckVolume func(v model.Volume, writes bool) error
	// LibvirtVersion is rpc.Virt.LibraryVersion.
	LibvirtVersion func(context.Context) (uint64, error)
	// GoingDown reports whether this host is shutting down.
	GoingDown func() bool
	// Restarted, if set, is called for each automatic restart on this host.
	Restarted func(guest, text string)
	// Changed, if set, is raised when Entries has changed.
	Changed env.Flag
}

// Registry is safe for concurrent use.
type Registry struct {
	Options
	// Interrupted is raised when a guest that should be running has ended, or a member of a keep-apart group has changed.
	Interrupted env.Flag

	engine  *engine.Engine
	records record.Store
	notes   *notes
	former  *notes // of registrations that have ended
	files   *files
	states  *statesync.States
	hosts   *hostTables
	kicked  env.Flag      // wakes Run
	refused chan string   // UUIDs of guests whose disks an interrupted command may have blocked
	slots   chan struct{} // limits the guests that are reconciled at once

	notices   chan struct{} // serializes applyNotices, and guards unapplied
	unapplied []string      // guests whose notices have failed
	unremoved sync.Map      // has the UUIDs of the guests whose records removeIfEmpty has found locked

	observed atomic.Pointer[running.Snapshot] // the guests of the engine's last pass
	scans    atomic.Uint64                    // counts the calls of Scan
	forgets  atomic.Uint64                    // counts the calls of forget
	complete atomic.Bool                      // the latest Rescan could list every VG

	discarded sync.Map // has the time at which the saved memory of an unregistered guest was given up, by UUID, until it has started

	mu     sync.Mutex
	guests map[string]*guestMemory // by UUID
}

// guestMemory is what the registry remembers of a registered guest. Registry.mu guards the fields.
type guestMemory struct {
	turn     chan struct{} // serializes changes to the record and to the local state
	entry    registration.Entry
	segments []lvm.Extent // of the record, so that it can be read without LVM

	checked    situation     // at the last reconciliation; zero requests one
	retryAt    time.Time     // of a reconciliation that has failed
	announce   bool          // other hosts should read the record
	since      time.Time     // start of the run on this host
	prepared   time.Duration // uptime of a prepare hook that no started hook has followed, or 0
	cancelled  bool          // a stop has been requested since that hook
	forgotten  uint64        // the value of Registry.forgets when it was last forgotten
	unfinished bool          // its record names an unfinished command
	restart    *restart      // an automatic restart in progress
}

// New creates the registry of a host. It is one of the engine's Collaborators.
func New(e *engine.Engine, o Options) *Registry {
	const parallel = 8
	r := &Registry{
		Options:     o,
		Interrupted: make(env.Flag, 1),
		engine:      e,
		records:     record.Store{Root: o.Resolver.Root, Engine: recordEngine{e.Catalog, e.Commands, e.Editor}},
		notes:       &notes{dir: o.Dir},
		former:      &notes{dir: filepath.Join(o.Dir, "former")},
		files: &files{
			dir:      o.Definitions,
			defined:  lookup.Host{Name: e.Host, Definitions: o.Defined, Shortcuts: lookup.Shortcuts{Definitions: o.Select}},
			saved:    cmp.Or(o.Saved, o.Resolver.Root+gueststate.LibvirtDir+"/qemu/save"),
			resolver: o.Resolver,
			host:     e.Host,
		},
		hosts:   &hostTables{engine: e, watchdog: o.Watchdog},
		kicked:  make(env.Flag, 1),
		refused: make(chan string, parallel),
		slots:   make(chan struct{}, parallel),
		notices: make(chan struct{}, 1),
		guests:  map[string]*guestMemory{},
	}
	r.states = statesync.New(e, statesync.Options{
		Registry:       stateRegistry{r},
		Resolver:       o.Resolver,
		Defined:        o.Defined,
		State:          o.State,
		LibvirtVersion: o.LibvirtVersion,
		Wake:           r.kicked,
	})
	return r
}

// RecordVG implements engine.Registry.
func (r *Registry) RecordVG(uuid string) string { return r.notes.get(uuid).VG }

// Restarts implements engine.Registry.
func (r *Registry) Restarts(uuid string) bool {
	entry, known := r.Lookup(uuid)
	return known && entry.Guest != nil && entry.Guest.HA != nil
}

// GuestsObserved implements engine.Registry.
func (r *Registry) GuestsObserved(_ context.Context, snapshot running.Snapshot) {
	r.observed.Store(&snapshot)
}

// withGuest runs a function on the memory of a guest, which it creates if necessary. The function runs under r.mu.
func (r *Registry) withGuest(uuid string, f func(*guestMemory)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.guests[uuid] == nil {
		r.guests[uuid] = &guestMemory{turn: make(chan struct{}, 1), entry: registration.Entry{UUID: uuid}}
	}
	f(r.guests[uuid])
}

// memory returns a copy of the memory of a guest, which is zero if there is none.
func (r *Registry) memory(uuid string) guestMemory {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.guests[uuid]; g != nil {
		return *g
	}
	return guestMemory{}
}

// Entries returns the registered guests as they were last read, sorted by name.
func (r *Registry) Entries() []registration.Entry {
	r.mu.Lock()
	defer r.mu.Unlock()

	entries := make([]registration.Entry, 0, len(r.guests))
	for _, g := range r.guests {
		if isListed(g.entry) {
			entries = append(entries, g.entry)
		}
	}
	slices.SortFunc(entries, func(a, b registration.Entry) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.UUID, b.UUID))
	})
	return entries
}

// isListed reports whether this host knows the record of a registered guest. That record need not be readable.
func isListed(entry registration.Entry) bool { return entry.Volume.VG != "" }

// inTurn runs a function while no other changes the guest's record or local state.
func (r *Registry) inTurn(ctx context.Context, uuid string, f func() error) error {
	var turn chan struct{}
	r.withGuest(uuid, func(g *guestMemory) { turn = g.turn })

	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
		return f()
	case <-ctx.Done():
		return undetermined("timed out waiting for another update of the guest's record; try again")
	}
}
