// Package definition finishes the definitions that commands write, and applies a change on every host that defines the guest.
package definition

import (
	"context"
	"log/slog"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/guestsync"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
)

// The calls that take a Change. An older release would misread one that it receives through an earlier call.
var (
	callLayers     = api.PeerCall[Change, api.None]{Path: "/v1/peer/layers"}
	callDefinition = api.PeerCall[Change, api.None]{Path: "/v1/peer/guest/definition"}
	callEdit       = api.PeerCall[Change, api.None]{Path: "/v1/peer/guest/edit"}
	callPanic      = api.PeerCall[Change, api.None]{Path: "/v1/peer/guest/panic"}
	callTags       = api.PeerCall[Change, api.None]{Path: "/v1/peer/guest/tags"}
)

// Change describes what is to be changed, and leaves the rest of each host's definition alone. It is secret.
type Change struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid"`
	// Disks are the new backing chains by disk target, top first. A disk that a host has replaced with an unrelated
	// one is kept.
	Disks map[string][]api.Image `json:"disks"`
	// SameTop limits that to the disks whose top image stays the same.
	SameTop bool `json:"same_top,omitempty"`

	// Definition and State replace those of the guest, if Definition is set.
	Definition string            `json:"definition,omitempty"`
	State      gueststate.Bundle `json:"state,omitempty"`
	// OnlyWith, if not empty, limits that to a definition with one of these images.
	OnlyWith []string `json:"only_with,omitempty"`
	// KeepState, if not empty, is the label under which the replaced state files are kept.
	KeepState string `json:"keep_state,omitempty"`

	// Drives adds, replaces and removes <disk> elements.
	Drives []Drive `json:"drives,omitempty"`
	// AllDisks makes Drives the complete list of disks, whatever the host has now. Removable media are kept.
	AllDisks bool `json:"all_disks,omitempty"`
	// Edit changes settings and devices.
	Edit *derive.Edit `json:"edit,omitempty"`
	// Claim makes the copy on the receiving host the current one, as if the guest had just run there.
	Claim bool `json:"claim,omitempty"`
}

func (c Change) call() api.PeerCall[Change, api.None] {
	if c.Edit != nil && c.Edit.Tags != nil {
		return callTags
	}
	if c.Edit != nil && c.Edit.Panic != nil { // callEdit of an earlier release would ignore it
		return callPanic
	}
	if c.Edit != nil {
		return callEdit
	}
	if len(c.Drives) > 0 || c.AllDisks || c.Claim || c.SameTop {
		return callDefinition
	}
	return callLayers
}

// Libvirt is the part of rpc.Virt that an Updater uses.
type Libvirt interface {
	Define(ctx context.Context, xml string) error
	Validate(ctx context.Context, xml string) error
}

// Registry stores the definitions of registered guests.
type Registry interface {
	lookup.Registry
	Change(ctx context.Context, uuid string, change func(*registration.Guest) error) error
	Publish(ctx context.Context, uuid string, withState bool) error
	States() *guestsync.States
}

// Storage reads the images of a disk, top first.
type Storage interface {
	Chain(ctx context.Context, disk domain.Disk) ([]storage.Layer, error)
}

// Updater changes definitions.
type Updater struct {
	Storage  Storage
	Lookup   lookup.Lookup
	Libvirt  Libvirt
	Registry Registry
	// VolumeOf returns the managed volume of a disk's top image, if it has one.
	VolumeOf func(context.Context, *domain.Domain, domain.Disk) (model.Volume, bool, error)
	// Turns admits one edit of a guest at a time on this host, because libvirt replaces a definition unconditionally.
	Turns *batch.Queue[struct{}]
	Log   *slog.Logger
}

// Apply makes a change on this host and then on the others. It can be repeated. The error is that of this host or of
// the record.
func (u Updater) Apply(ctx context.Context, c Change) error {
	if err := u.Here(ctx, c); err != nil {
		return err
	}
	return u.Spread(ctx, c)
}

// Here makes a change on this host only. A change that replaces the whole definition also defines the guest.
func (u Updater) Here(ctx context.Context, c Change) error { return u.apply(ctx, c, true) }

// PeerRoutes returns the routes through which other hosts change this host's definitions.
func (u Updater) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{
		callLayers.Handle(u.answer), callDefinition.Handle(u.answer), callEdit.Handle(u.answer), callPanic.Handle(u.answer),
		callTags.Handle(u.answer),
	}
}

func (u Updater) answer(ctx context.Context, _ string, c Change) (none struct{}, err error) {
	for target, images := range c.Disks {
		if len(images) == 0 {
			return none, api.Errorf(api.KindBadRequest, "disk %s of guest %s has no image", target, c.Guest)
		}
	}
	return none, u.apply(ctx, c, false)
}

func (u Updater) apply(ctx context.Context, c Change, create bool) error {
	dom, err := u.Lookup.Definition(c.Guest, c.UUID)
	switch {
	case err != nil:
		return err
	case dom == nil && (!create || c.Definition == "" || len(c.OnlyWith) > 0):
		return nil
	case dom == nil:
		return u.replace(ctx, c, c.Guest)
	case c.Edit != nil:
		return u.edit(ctx, dom, c.Edit.Apply)
	case c.Claim:
		return u.claim(dom.UUID)
	case len(c.Drives) > 0, c.AllDisks:
		return u.setDrives(ctx, c, dom)
	case c.Definition == "", len(c.OnlyWith) > 0 && !dom.HasImage(c.OnlyWith...):
		return u.repoint(ctx, c, dom)
	case len(c.OnlyWith) > 0:
		return u.replace(ctx, c, dom.Name)
	}
	for _, images := range c.Disks {
		if dom.HasImage(images[0].Path) { // it is replaced already, and the guest may have run since
			return nil
		}
	}
	return u.replace(ctx, c, dom.Name)
}

// claim makes this host's copy of a guest the current one, with its state.
func (u Updater) claim(uuid string) error {
	if err := u.Lookup.Runs.Mark(uuid); err != nil {
		return err
	}
	return u.Registry.States().Vouch(uuid)
}

// edit defines the guest with a modified and finished version of this host's definition.
func (u Updater) edit(ctx context.Context, dom *domain.Domain, change func([]byte) ([]byte, error)) error {
	_, err := u.rewrite(ctx, dom, func(doc []byte) ([]byte, error) {
		doc, err := change(doc)
		if err != nil {
			return nil, err
		}
		return u.Finish(ctx, doc)
	})
	return err
}

// rewrite starts again if the definition has been replaced while change was reading images.
func (u Updater) rewrite(ctx context.Context, dom *domain.Domain, change func([]byte) ([]byte, error)) (changed bool, _ error) {
	for {
		before, err := u.Lookup.Document(dom.Name)
		if err != nil {
			return false, err
		}
		after, err := change(before)
		if err != nil || slices.Equal(before, after) {
			return false, err
		}
		current, err := u.defineIfCurrent(ctx, dom.Name, before, after)
		if current || err != nil {
			return current, err
		}
	}
}

// defineIfCurrent replaces the definition of a guest with after, unless it is no longer before.
func (u Updater) defineIfCurrent(ctx context.Context, guest string, before, after []byte) (current bool, err error) {
	err = u.Turns.Do(ctx, nil, "guest "+guest, struct{}{}, func(batch.Take[struct{}]) error {
		now, err := u.Lookup.Document(guest)
		current = err == nil && slices.Equal(before, now)
		if !current {
			return err
		}
		return u.Libvirt.Define(ctx, string(after))
	})
	return current, err
}

func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }
