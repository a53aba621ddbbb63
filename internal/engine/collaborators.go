package engine

import (
	"context"
	"fmt"
	"reflect"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/running"
)

// Collaborators take part in the engine's decisions, but are built on the engine, and so cannot be among its Deps.
type Collaborators struct {
	Registry Registry
	Memory   Memory
	Bitmaps  Bitmaps
	Ending   lifecycle.EndingFunc
	Witness  lifecycle.Witness
}

// Registry is all that the engine needs of package guestsync.
type Registry interface {
	lifecycle.Registry
	// StoreDefinition writes the definition of a running guest to its record, if it is registered.
	StoreDefinition(ctx context.Context, uuid string) error
	// RecordVG returns the VG in which this host has last seen the record of a registered guest, or "".
	RecordVG(uuid string) string
	// Restarts reports whether a guest is restarted automatically after a failure.
	Restarts(uuid string) bool
	// GuestsObserved receives the guests that each pass observes, and must not block.
	GuestsObserved(context.Context, running.Snapshot)
}

// Memory is all that the engine needs of package savedmemory.
type Memory interface {
	lifecycle.Memory
	// Writing invalidates the saved memory that depends on volumes, before an owner other than a guest can write to them.
	Writing(ctx context.Context, owner string, vols []model.Volume) (changed bool, err error)
}

// Bitmaps is all that the engine needs of package bitmaps.
type Bitmaps interface {
	lifecycle.Bitmaps
	// Writing is called like that of Memory. With a volume, a program or an administrator can have libvirt revert a stopped guest.
	Writing(ctx context.Context, owner string, vols []model.Volume)
}

// Connect completes the engine, and must precede Load. It refuses a missing collaborator, because no component checks for one.
func (e *Engine) Connect(c Collaborators) error {
	for field, value := range reflect.ValueOf(c).Fields() {
		isNilPointer := value.Kind() == reflect.Interface && !value.IsNil() && value.Elem().IsZero()
		if value.IsNil() || isNilPointer {
			return fmt.Errorf("cannot assemble the engine: its collaborator %s is missing", field.Name)
		}
	}

	e.Hooks.Registry = c.Registry
	e.Layers.StoreDefinition = c.Registry.StoreDefinition
	e.Resolver.RecordVG = c.Registry.RecordVG
	e.Monitor.Restarts = c.Registry.Restarts
	e.OnGuests(c.Registry.GuestsObserved)

	e.Hooks.Memory = c.Memory
	e.Adopter.Memory = c.Memory
	e.Hooks.Bitmaps = c.Bitmaps
	e.Acquirer.Writing = func(ctx context.Context, owner string, vols []model.Volume) (changed bool, err error) {
		changed, err = c.Memory.Writing(ctx, owner, vols)
		if err != nil {
			return changed, err
		}
		c.Bitmaps.Writing(ctx, owner, vols)
		return changed, nil
	}

	e.Hooks.Ending = c.Ending
	e.Hooks.Witness = c.Witness
	return nil
}
