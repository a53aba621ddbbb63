package statesync

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// Restoring announces that the next start of a guest resumes from an image.
func (s *States) Restoring(uuid string) { s.restoring.Store(uuid, true) }

// resumes reports whether a guest is starting from saved memory, which includes its NVRAM and TPM state.
func (s *States) resumes(dom *domain.Domain) bool {
	_, restoring := s.restoring.Load(dom.UUID)
	hasImage, err := s.registry.HasImage(dom)
	return restoring || (err == nil && hasImage)
}

// Preparing is step 1 of a start. disks are the volumes that the guest writes.
func (s *States) Preparing(ctx context.Context, dom *domain.Domain, disks []model.Volume) error {
	locations := s.locations(dom)
	if len(locations) == 0 || s.resumes(dom) {
		return nil
	}
	holder := s.lastHolder(ctx, disks)
	if holder == "" && !s.HasHandover(dom.UUID) {
		return nil
	}
	subject := subjectOn(dom, locations, disks)
	subject.holder = holder
	return s.fetchUnlocked(ctx, subject, disks[0])
}

// Starting has the other steps of a start. For an incoming migration, it only notes the arrival.
func (s *States) Starting(ctx context.Context, dom *domain.Domain) error {
	defer s.restoring.Delete(dom.UUID)
	holds := slices.DeleteFunc(s.engine.Holds.HoldsBy(dom.UUID), func(h model.Hold) bool {
		return h.Role != model.RoleWritable || h.Phase == model.PhaseEnding
	})
	if len(holds) == 0 { // no lock orders the runs of this guest
		return nil
	}
	locations := s.locations(dom)
	if len(locations) == 0 {
		return nil
	}
	disks := s.volumesOf(holds)
	subject := subjectOn(dom, locations, disks)
	subject.starting = true

	source := holds[0].Grant.Peer
	if holds[0].Phase != model.PhaseIncoming {
		survey, err := s.fetchNewest(ctx, subject)
		if err != nil && !s.resumes(dom) {
			return err
		}
		source = survey.runsOn // a migration that copies all volumes shares no lock
		if source == "" && s.wasMissed(subject, survey) {
			subject.missed = append(subject.missed, s.tagMissedStart(ctx, dom.UUID, disks[0]))
		}
	}

	err := s.update(dom.UUID, func(n *stateNote) {
		n.Files = locations
		n.Loader = loaderOf(dom)
		n.SeenStartTags = subject.missed
		if source != "" {
			n.suspect(source)
			n.Arrival = &stateArrival{}
		} else {
			n.Arrival = nil
		}
	})
	s.logFailure(dom.UUID, err) // the state is intact, and the lease still shows who ran the guest
	return nil
}

// Started follows the launch of QEMU. By then, libvirt has created the state that was missing.
func (s *States) Started(uuid string) error {
	s.dropHandover(uuid)
	return s.update(uuid, func(n *stateNote) {
		n.DeclaredNewest = false
		if n.Arrival == nil {
			return
		}
		launched := map[string]int64{}
		for _, location := range n.Files {
			launched[location.Name] = s.modified(location.Path).UnixNano()
		}
		n.Arrival = &stateArrival{Launched: launched}
	})
}

// modified returns when the state at a path last changed, or the start of the epoch if there is none.
func (s *States) modified(path string) time.Time {
	modified, err := gueststate.Modified(s.resolver.Root + path)
	if err != nil || modified.IsZero() {
		return time.Unix(0, 0)
	}
	return modified
}

// noteEnd notes what the end of a run tells: that the guest has left for another host, or that its arrival had succeeded.
func (s *States) noteEnd(call api.HookCall) error {
	s.restoring.Delete(call.UUID)
	if s.registry.HasNote(call.UUID) {
		return nil
	}
	holds := s.engine.Holds.HoldsBy(call.UUID)
	if call.Spooled { // a pass releases the volumes
		defer s.awaitRelease()
	}

	// A guest that an earlier release has started has no note yet.
	var locations []gueststate.Location
	hasRun := slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Role == model.RoleWritable && h.Attempt.Seen })
	dom, err := domain.Parse(call.XML)
	if err == nil && hasRun {
		locations = s.locations(dom)
	}

	mayHaveMigrated := slices.Contains([]string{registration.EndMigrated, "-", ""}, call.Extra) // libvirt before 10.5 gives no reason
	return s.update(call.UUID, func(n *stateNote) {
		if n.Files == nil {
			n.Files = locations
		}
		if n.Files == nil {
			return
		}
		if call.Extra == registration.EndShutdown { // only a guest that runs shuts down
			n.Arrival = nil
		}
		for _, h := range holds {
			mayHaveLeft := h.Phase == model.PhaseLent && mayHaveMigrated
			if handoff.Stale(h) || mayHaveLeft {
				n.suspect(h.Grant.Peer)
			}
		}
	})
}
