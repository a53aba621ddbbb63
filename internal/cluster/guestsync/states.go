package guestsync

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// States makes an unregistered guest continue from its newest NVRAM and TPM state, of which each host has its own copy. The
// newest is that of the latest run. The shared storage holds nothing for this but the last owner of a lease, and a tag after a
// start that some host has missed.
//
// Steps of a start:
//  1. Before anything is locked, read who held the guest's disk last. If that was another host, do step 2 already, because
//     the lock will erase this evidence, and a refusal under it would invalidate that host's managed-save image.
//  2. With the disks locked, ask the live hosts for their copies. Each notes that this host is about to run the guest.
//  3. Refuse the start if a host that may have run the guest since does not answer, and note that host. In step 1, what it has
//     handed over can stand in for it (states_handover.go).
//  4. Install each piece of state that is newer than this host's, which is set aside, and note its time.
//  5. If a host has missed step 2, tag the first disk (states_missed.go).
//
// Commit point: none. The other hosts keep their copies, and the started hook records the run that makes this host's the newest.
//
// After a crash: the next start repeats all steps.
type States struct {
	registry *Registry
	dir      string

	mu        sync.Mutex // serializes the changes of notes
	restoring sync.Map   // has the UUID of each guest between its restore hook and its prepare hook
	discarded sync.Map   // has the time at which the saved memory of a guest was given up, by UUID, until it has started
	delivered sync.Map   // has the edition of the latest handover for each delivery
	// awaitsRelease is set while a handover waits for the release of a stopped guest's volumes.
	awaitsRelease atomic.Bool
}

// States returns the part of the registry that looks after the state of unregistered guests.
func (r *Registry) States() *States { return r.states }

// locations lists the state of a guest that each host has for itself.
func (s *States) locations(dom *domain.Domain) []gueststate.Location {
	resolver := s.registry.Resolver
	var own []gueststate.Location
	for _, location := range gueststate.Locations(dom, resolver) {
		unused := location.Implicit && !s.usesImplicitNVRAM(dom, location)
		if !unused && !resolver.Shared(location.Path) {
			own = append(own, gueststate.Location{Name: location.Name, Path: location.Path})
		}
	}
	return own
}

// usesImplicitNVRAM reports whether a guest keeps UEFI variables at a location that its definition does not name.
func (s *States) usesImplicitNVRAM(dom *domain.Domain, location gueststate.Location) bool {
	files := s.registry.files
	if _, err := os.Lstat(files.resolver.Root + location.Path); err == nil {
		return true
	}
	if slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == gueststate.NVRAM }) { // it is on a volume
		return false
	}
	text, err := os.ReadFile(files.path(dom.Name))
	if err != nil { // a transient guest
		return false
	}
	outline, err := files.outlines.Parse(text, domain.ReadOutline)
	return err == nil && outline.UEFI
}

// loaderOf returns the firmware to which the UEFI variables of a guest belong, or "" if libvirt has yet to choose it.
func loaderOf(dom *domain.Domain) string {
	i := slices.IndexFunc(dom.Disks, func(d domain.Disk) bool { return d.Device == "loader" })
	if i < 0 {
		return ""
	}
	return dom.Disks[i].Source.Path
}

// Restoring implements lifecycle.Registry.
func (r *Registry) Restoring(uuid string) { r.states.restoring.Store(uuid, true) }

// resumes reports whether a guest is starting from saved memory, which includes its NVRAM and TPM state.
func (s *States) resumes(dom *domain.Domain) bool {
	_, restoring := s.restoring.Load(dom.UUID)
	modified, err := s.registry.files.image(dom)
	return restoring || (err == nil && modified != 0)
}

// preparing is step 1 of a start. disks are the volumes that the guest writes.
func (s *States) preparing(ctx context.Context, dom *domain.Domain, disks []model.Volume) error {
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
	return s.followUnlocked(ctx, subject, disks[0])
}

// starting has the other steps of a start. For an incoming migration, it only notes the arrival.
func (s *States) starting(ctx context.Context, dom *domain.Domain) error {
	defer s.restoring.Delete(dom.UUID)
	holds := slices.DeleteFunc(s.registry.engine.Holds.HoldsBy(dom.UUID), func(h model.Hold) bool {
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
		survey, err := s.follow(ctx, subject)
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
		n.Heeded = subject.missed
		if source != "" {
			n.suspect(source)
			n.Arrival = &stateArrival{}
		} else {
			n.Arrival = nil
		}
	})
	s.registry.logFailure(dom.UUID, err) // the state is intact, and the lease still shows who ran the guest
	return nil
}

// started follows the launch of QEMU. By then, libvirt has created the state that was missing.
func (s *States) started(uuid string) error {
	s.discarded.Delete(uuid)
	s.dropHandover(uuid)
	return s.update(uuid, func(n *stateNote) {
		n.Vouched = false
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
	modified, err := gueststate.Modified(s.registry.Resolver.Root + path)
	if err != nil || modified.IsZero() {
		return time.Unix(0, 0)
	}
	return modified
}

// releasing notes what the end of a run tells: that the guest has left for another host, or that its arrival had succeeded.
func (s *States) releasing(call api.HookCall) error {
	s.restoring.Delete(call.UUID)
	if s.registry.notes.has(call.UUID) {
		return nil
	}
	holds := s.registry.engine.Holds.HoldsBy(call.UUID)
	if call.Spooled { // a pass releases the volumes
		defer s.awaitRelease()
	}

	// A guest that an earlier release has started has no note yet.
	var locations []gueststate.Location
	hasRun := slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Role == model.RoleWritable && h.Attempt.Seen })
	if dom, err := domain.Parse(call.XML); err == nil && hasRun {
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
			if handoff.Stale(h) || (h.Phase == model.PhaseLent && mayHaveMigrated) {
				n.suspect(h.Grant.Peer)
			}
		}
	})
}
