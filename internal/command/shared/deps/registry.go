package deps

import (
	"context"
	"time"

	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Registry is the part of guestsync.Registry that commands use.
type Registry interface {
	MovingState(uuid string)
	definition.Registry
	States() *guestsync.States
	Registered(guest string) bool
	Overrule(ctx context.Context, record model.Volume, host string) error
	ha.Records
	Members(context.Context) placement.Layout
	BeginReboot(uuid string) error
	EndReboot(ctx context.Context, uuid, reason string) error
	BeginLeaving(uuid, reason string, within time.Duration) error
	CatchUp(ctx context.Context, uuid string) error
	CancelLeaving(uuid, reason string)
	RequestStop(ctx context.Context, key, uuid string, within time.Duration) error
	WithdrawStop(ctx context.Context, key, uuid string) error
	CancelRestart(uuid string) (inProgress bool)
	SetStopped(ctx context.Context, uuid string) error
	Resolve(ctx context.Context, uuid, host string) error
	Register(ctx context.Context, w activation.Work, uuid, name, vg string, hosts ...string) error
	Unregister(ctx context.Context, w activation.Work, uuid, volume string) error
	MoveRecord(ctx context.Context, w activation.Work, uuid, vg string) error
	AnnounceRecord(ctx context.Context, uuid, vg string)
	DiscardSaved(ctx context.Context, uuid string, hosts []string) error
	ResetState(ctx context.Context, uuid string, state, hosts []string) (failed map[string]string, err error)
	Delete(ctx context.Context, w activation.Work, uuid, name, vg string) (missed map[string]error, err error)
	RenameCopies(ctx context.Context, w activation.Work, uuid, from, to, vg string) (missed map[string]error, err error)
	DropNotices(ctx context.Context, host string) error
	Stranded(ctx context.Context, uuid string) (vg string)
	Renew(ctx context.Context, w activation.Work, replacement record.Replacement) error
	LostRegistration(ctx context.Context, uuid string) registration.Remembered
	Abandon(ctx context.Context, uuid, vg string) error
	Watchdogs(ctx context.Context, vg string) map[string]error
	LocalDisk(dom *domain.Domain) string
	LastHolder(ctx context.Context, v model.Volume) (string, error)
}

// Registered reports whether a guest's definition and state are kept on the shared storage.
func (d Deps) Registered(guest string) bool { return d.Registry.Registered(guest) }

// Rules returns the placement rules of a guest. layout is called only for a member of a group.
func (d Deps) Rules(uuid string, layout func() placement.Layout) placement.Rules {
	e, _ := d.Registry.Lookup(uuid)
	r := placement.Rules{Member: placement.MemberOf(e)}
	if r.HasGroup() {
		r.Layout = layout()
	}
	return r
}

// Members returns a function that reads the hosts of the members of groups when they are first needed.
func (d Deps) Members(ctx context.Context) func() placement.Layout {
	return lazy.Value(func() placement.Layout { return d.Registry.Members(ctx) })
}
