package guestsync

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// States is what commands do with the NVRAM and TPM state of a guest. It adds to package statesync what needs the record of a
// registered one (variables.go).
type States struct {
	*statesync.States
	registry *Registry
}

// States returns the access to the NVRAM and TPM state of guests.
func (r *Registry) States() *States { return &States{States: r.states, registry: r} }

// MovingState announces an offline migration from this host by a command that moves the guest's state itself.
func (r *Registry) MovingState(uuid string) { r.states.MovingState(uuid) }

// Restoring implements lifecycle.Registry.
func (r *Registry) Restoring(uuid string) { r.states.Restoring(uuid) }

// Migrating implements lifecycle.Registry.
func (r *Registry) Migrating(ctx context.Context, dom *domain.Domain, granted []byte) ([]byte, error) {
	return r.states.Migrating(ctx, dom, granted)
}

// Releasing implements lifecycle.Registry.
func (r *Registry) Releasing(call api.HookCall) { r.states.Releasing(call) }

// Released implements lifecycle.Registry.
func (r *Registry) Released(ctx context.Context, call api.HookCall) { r.states.Released(ctx, call) }

// stateRegistry implements statesync.Registry.
type stateRegistry struct{ registry *Registry }

func (s stateRegistry) InTurn(ctx context.Context, uuid string, f func() error) error {
	return s.registry.inTurn(ctx, uuid, f)
}

func (s stateRegistry) Registered(uuid string) bool { return s.registry.Registered(uuid) }

func (s stateRegistry) HasNote(uuid string) bool { return s.registry.notes.has(uuid) }

func (s stateRegistry) Liveness(uuid string) running.Liveness { return s.registry.liveness(uuid) }

func (s stateRegistry) OtherHosts(ctx context.Context, vg string, age time.Duration) []string {
	return s.registry.hosts.others(ctx, vg, age)
}

func (s stateRegistry) DefinitionPath(name string) string { return s.registry.files.path(name) }

func (s stateRegistry) FindDefinition(uuid, name string) (*domain.Domain, error) {
	local, err := s.registry.files.search(uuid, name)
	return local.domain, err
}

func (s stateRegistry) StateLocations(uuid, name string) ([]gueststate.Location, error) {
	local, err := s.registry.files.read(uuid, name)
	return local.state, err
}

func (s stateRegistry) HasImage(dom *domain.Domain) (bool, error) {
	modified, err := s.registry.files.image(dom)
	return modified != 0, err
}
