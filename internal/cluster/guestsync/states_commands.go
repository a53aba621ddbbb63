package guestsync

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Fetch gives this host the newest state of a stopped guest that it defines, for a command that is about to read it. It fails
// if that state may be on a host that does not answer. It does nothing for any other guest, or for a registered one.
func (s *States) Fetch(ctx context.Context, name string) error {
	r := s.registry
	local, err := r.files.readFile(name)
	if err != nil { // the command reports a missing or unreadable definition
		return nil //nolint:nilerr // see above
	}
	if r.Registered(local.domain.UUID) || r.inTransition(local.domain.UUID) {
		return nil
	}

	subject, disk, err := s.subjectOf(ctx, local.domain)
	if err == nil && subject.vg != "" {
		err = s.followUnlocked(ctx, subject, disk)
	}
	if err != nil {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot use guest %s on %s: %v", name, r.engine.Host, err), err)
	}
	return nil
}

// subjectOf describes a stopped guest, and returns its first writable volume. Without state or such a volume, both are zero.
func (s *States) subjectOf(ctx context.Context, dom *domain.Domain) (stateSubject, model.Volume, error) {
	locations := s.locations(dom)
	if len(locations) == 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	resolver := s.registry.engine.Resolver
	images, err := resolver.Next(ctx, resolver.Walks(dom))
	if api.KindOf(err) == api.KindUnsupported {
		return s.subjectOfTemplate(ctx, dom, images)
	}
	if tolerate.Failed(err) {
		return stateSubject{}, model.Volume{}, err
	}

	var disks []model.Volume
	for _, image := range images {
		if image.Managed && image.Need.Role == model.RoleWritable {
			disks = append(disks, image.Need.Volume)
		}
	}
	if len(disks) == 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	subject := subjectOn(dom, locations, disks)
	subject.holder = s.lastHolder(ctx, disks)
	return subject, disks[0], nil
}

// subjectOfTemplate is subjectOf for a guest that cannot lock its disks for writing, but can still be cloned. The last holder of a
// template says nothing about the guest's runs.
func (s *States) subjectOfTemplate(ctx context.Context, dom *domain.Domain, images []inventory.Image) (stateSubject, model.Volume, error) {
	for i := range images {
		images[i].Role = model.RoleBacking
	}
	if err := s.registry.engine.Resolver.Locate(ctx, images); tolerate.Failed(err) {
		return stateSubject{}, model.Volume{}, err
	}
	i := slices.IndexFunc(images, func(image inventory.Image) bool { return image.Managed })
	if i < 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	disk := images[i].Need.Volume
	return subjectOn(dom, s.locations(dom), []model.Volume{disk}), disk, nil
}

// Choose is for an administrator's choice of this host's copy of a guest. That copy gets the newest state of the hosts that
// answer, and no longer waits for any other. The caller records a run here.
func (s *States) Choose(ctx context.Context, name, uuid string) error {
	local, err := s.registry.files.search(uuid, name)
	if err != nil || local.domain == nil {
		return err
	}
	subject, _, err := s.subjectOf(ctx, local.domain)
	if err != nil || subject.vg == "" {
		return err
	}

	subject.chosen = true
	survey, err := s.follow(ctx, subject)
	if survey.runsOn != "" {
		// The run there has begun earlier than the one that the caller records, and a power failure leaves no later time.
		return s.update(uuid, func(n *stateNote) { n.Arrival = &stateArrival{} })
	}
	host := s.registry.engine.Host
	if awaited := survey.awaited(subject); awaited != "" {
		api.Warn(ctx, api.WarnState, awaited, "guest %s gives up any newer NVRAM and TPM state on %s", name, awaited)
	}
	if err != nil {
		api.Warn(ctx, api.WarnState, host, "guest %s keeps the NVRAM and TPM state that it has on %s", name, host)
	}
	return s.Vouch(uuid)
}

// Vouch declares that this host has the newest state of a guest, so that its start does not wait for the host that held its
// disks last. The caller records a run here.
func (s *States) Vouch(uuid string) error {
	local, err := s.registry.files.search(uuid, "")
	if err != nil {
		return err
	}
	if local.domain == nil || len(s.locations(local.domain)) == 0 || s.registry.inTransition(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		n.Vouched = true
		n.Later = nil
		n.Arrival = nil
	})
}

// Replaced notes that a command has just installed pieces of a guest's state. A zero Item stands for one that it has removed.
// A host that has missed the command then follows this one, even if it ran the guest last.
func (s *States) Replaced(uuid string, state gueststate.Bundle) error {
	if s.registry.notes.has(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		for name, item := range state {
			n.receive(name, item.Digest, time.Now())
		}
	})
}
