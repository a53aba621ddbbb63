package deps

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/definition"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Registry is the part of guestsync.Registry that commands use.
type Registry interface {
	lookup.Registry
	definition.Registry
	Change(ctx context.Context, uuid string, change func(*registration.Guest) error) error
	SetStopped(ctx context.Context, uuid string) error
	Resolve(ctx context.Context, uuid, host string) error
	Register(ctx context.Context, w activation.Work, uuid, name, vg string) (note string, err error)
	Unregister(ctx context.Context, w activation.Work, uuid, volume string) (note string, err error)
	MoveRecord(ctx context.Context, w activation.Work, uuid, vg string) error
	AnnounceRecord(ctx context.Context, uuid, vg string)
	DiscardSaved(ctx context.Context, uuid string, hosts []string) error
	ResetState(ctx context.Context, uuid string, state, hosts []string) (failed map[string]string, err error)
	Delete(ctx context.Context, w activation.Work, uuid, name, vg string) (missed map[string]error, err error)
	RenameCopies(ctx context.Context, w activation.Work, uuid, from, to, vg string) (missed map[string]error, err error)
	Stranded(ctx context.Context, uuid string) (vg string)
	Abandon(ctx context.Context, uuid, vg string) (note string, err error)
	Watchdogs(ctx context.Context, vg string) map[string]error
	LocalDisk(dom *domain.Domain) string
	LastHolder(ctx context.Context, v model.Volume) string
}

// Registered reports whether a guest's definition and state are kept on the shared storage.
func (d Deps) Registered(guest string) bool {
	_, registered := d.Registry.Lookup(guest)
	return registered
}

// AllowedHosts returns the hosts to which a guest is restricted, or nil.
func (d Deps) AllowedHosts(uuid string) []string {
	if e, _ := d.Registry.Lookup(uuid); e.Guest != nil && e.Guest.HA != nil {
		return e.Guest.HA.Hosts
	}
	return nil
}
