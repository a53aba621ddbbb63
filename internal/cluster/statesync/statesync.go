// Package statesync makes an unregistered guest continue from its newest NVRAM and TPM state, of which each host has its own copy. The
// newest is that of the latest run. The shared storage holds nothing for this but the last owner of a lease, and a tag after a
// start that some host has missed. Package guestsync keeps the state of a registered guest in its record, and passes the hooks on.
//
// Steps of a start (start.go, fetch.go, survey.go):
//  1. Before anything is locked, read who held the guest's disk last. If that was another host, do step 2 already, because
//     the lock will erase this evidence, and a refusal under it would invalidate that host's managed-save image.
//  2. With the disks locked, ask the live hosts for their copies. Each notes that this host is about to run the guest.
//  3. Refuse the start if a host that may have run the guest since does not answer, and note that host. In step 1, what it has
//     handed over can stand in for it (handover.go).
//  4. Install each piece of state that is newer than this host's, which is set aside, and note its time.
//  5. If a host has missed step 2, tag the first disk (missed.go).
//
// Commit point: none. The other hosts keep their copies, and the started hook records the run that makes this host's the newest.
//
// After a crash: the next start repeats all steps.
//
// The package also keeps any guest's TPM state from being lost to a command (keep.go) or to libvirt (tpm.go, tpm_migration.go).
//
// A guest has one turn, which belongs to the registry (Registry.InTurn). It is taken before States.mu.
package statesync

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/memo"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// Registry is what this package needs of package guestsync.
type Registry interface {
	// InTurn runs a function while no other changes the guest's record or local state.
	InTurn(ctx context.Context, uuid string, f func() error) error
	// Registered reports whether a guest has a record.
	Registered(uuid string) bool
	// HasNote reports whether this host has durably noted that a guest is registered.
	HasNote(uuid string) bool
	// Liveness reports whether a guest has a QEMU on this host.
	Liveness(uuid string) running.Liveness
	// OtherHosts is RenewingOthers for the table of a VG, read at most age ago.
	OtherHosts(ctx context.Context, vg string, age time.Duration) []string

	// DefinitionPath returns the file of the definition with a name.
	DefinitionPath(name string) string
	// FindDefinition returns this host's definition of a guest, or nil. name may be empty.
	FindDefinition(uuid, name string) (*domain.Domain, error)
	// StateLocations returns where that definition keeps state, including the places that hosts share.
	StateLocations(uuid, name string) ([]gueststate.Location, error)
	// HasImage reports whether a guest has a managed-save image on this host.
	HasImage(dom *domain.Domain) (bool, error)
}

// Options are the dependencies of States.
type Options struct {
	Registry Registry
	Resolver *domain.Resolver
	// Defined reads this host's definitions.
	Defined func() ([]*domain.Domain, error)
	State   string // virtlvm's state directory
	// LibvirtVersion is rpc.Virt.LibraryVersion.
	LibvirtVersion func(context.Context) (uint64, error)
	// Wake is raised when AwaitsRelease becomes true.
	Wake env.Flag
}

// States looks after this host's NVRAM and TPM state of unregistered guests. It is safe for concurrent use.
type States struct {
	engine         *engine.Engine
	registry       Registry
	resolver       *domain.Resolver
	defined        func() ([]*domain.Domain, error)
	libvirtVersion func(context.Context) (uint64, error)
	wake           env.Flag
	stateDir       string
	dir            string // of the notes
	outlines       memo.Cache[domain.Outline]

	mu        sync.Mutex // serializes the changes of notes and handovers, and spans access to their files
	restoring sync.Map   // has the UUID of each guest between its restore hook and its prepare hook
	delivered sync.Map   // has the edition of the latest handover for each delivery
	ownMoves  sync.Map   // has the times of MovingState, by UUID
	// awaitsRelease is set while a handover waits for the release of a stopped guest's volumes.
	awaitsRelease atomic.Bool
}

// New creates the States of a host.
func New(e *engine.Engine, o Options) *States {
	return &States{
		engine:         e,
		registry:       o.Registry,
		resolver:       o.Resolver,
		defined:        o.Defined,
		libvirtVersion: o.LibvirtVersion,
		wake:           o.Wake,
		stateDir:       o.State,
		dir:            model.DirStateNotes.Path(o.State),
	}
}

// PeerRoutes returns the requests that the States of other hosts send.
func (s *States) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		callTPM.Handle(s.answerTPM),
		callCopy.Handle(s.answerCopy),
		callHandOver.Handle(s.answerHandOver),
		callKeep.Handle(s.answerKeep),
	}
}

// inTransition reports whether a guest that was not running has a QEMU or holds volumes now.
func (s *States) inTransition(uuid string) bool {
	return s.registry.Liveness(uuid) != running.Gone || len(s.engine.Holds.HoldsBy(uuid)) > 0
}
