package statesync

import (
	"context"
	"fmt"
	"os"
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
	dom, err := s.readDefinition(name)
	if err != nil { // the command reports a missing or unreadable definition
		return nil //nolint:nilerr // see above
	}
	if s.registry.Registered(dom.UUID) || s.inTransition(dom.UUID) {
		return nil
	}

	if err := s.fetchStopped(ctx, dom); err != nil {
		return api.WrapError(api.KindOf(err), fmt.Sprintf("cannot use guest %s on %s: %v", name, s.engine.Host, err), err)
	}
	return nil
}

func (s *States) fetchStopped(ctx context.Context, dom *domain.Domain) error {
	subject, disk, err := s.subjectOf(ctx, dom)
	if err != nil || subject.vg == "" {
		return err
	}
	return s.fetchUnlocked(ctx, subject, disk)
}

// readDefinition reads the definition with a name, whichever guest it belongs to.
func (s *States) readDefinition(name string) (*domain.Domain, error) {
	text, err := os.ReadFile(s.registry.DefinitionPath(name))
	if err != nil {
		return nil, err
	}
	return domain.ParseCached(text)
}

// subjectOf describes a stopped guest, and returns its first writable volume. Without state or such a volume, both are zero.
func (s *States) subjectOf(ctx context.Context, dom *domain.Domain) (stateSubject, model.Volume, error) {
	locations := s.locations(dom)
	if len(locations) == 0 {
		return stateSubject{}, model.Volume{}, nil
	}
	resolver := s.engine.Resolver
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
	if err := s.engine.Resolver.Locate(ctx, images); tolerate.Failed(err) {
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
	dom, err := s.registry.FindDefinition(uuid, name)
	if err != nil || dom == nil {
		return err
	}
	subject, _, err := s.subjectOf(ctx, dom)
	if err != nil || subject.vg == "" {
		return err
	}

	subject.chosen = true
	survey, err := s.fetchNewest(ctx, subject)
	if survey.runsOn != "" {
		// The run there has begun earlier than the one that the caller records, and a power failure leaves no later time.
		return s.update(uuid, func(n *stateNote) { n.Arrival = &stateArrival{} })
	}
	host := s.engine.Host
	awaited := survey.awaited(subject)
	if awaited != "" {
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
	dom, err := s.registry.FindDefinition(uuid, "")
	if err != nil {
		return err
	}
	if dom == nil || len(s.locations(dom)) == 0 || s.inTransition(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		n.DeclaredNewest = true
		n.PossibleLaterRuns = nil
		n.Arrival = nil
	})
}

// Replaced notes that a command has just installed pieces of a guest's state. A zero Item stands for one that it has removed.
// A host that has missed the command then takes the state of this one, even if it ran the guest last.
func (s *States) Replaced(uuid string, state gueststate.Bundle) error {
	if s.registry.HasNote(uuid) {
		return nil
	}
	return s.update(uuid, func(n *stateNote) {
		for name, item := range state {
			n.receive(name, item.Digest, time.Now())
		}
	})
}
