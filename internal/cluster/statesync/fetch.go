package statesync

import (
	"context"
	"fmt"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// stateSubject is a guest whose state this host needs.
type stateSubject struct {
	dom       *domain.Domain
	locations []gueststate.Location
	disks     []model.Volume // that it writes
	vg        string         // of one of its disks
	holder    string         // another host that held its disks last, lookup.UnknownHost if that is unreadable, or ""
	missed    []string       // the tags of starts that some host has missed
	starting  bool           // it has locked its disks here
	arriving  bool           // an offline migration is bringing its definition
	chosen    bool           // the hosts that do not answer are not waited for
}

// subjectOn describes a guest that writes one or more volumes.
func subjectOn(dom *domain.Domain, locations []gueststate.Location, disks []model.Volume) stateSubject {
	subject := stateSubject{dom: dom, locations: locations, disks: disks, vg: disks[0].VG}
	for _, disk := range disks {
		subject.missed = append(subject.missed, disk.TagsWith(missedPrefix(dom.UUID))...)
	}
	return subject
}

// lastHolder returns the value for stateSubject.holder.
func (s *States) lastHolder(ctx context.Context, disks []model.Volume) string {
	i := slices.IndexFunc(disks, s.RemembersHolder)
	if i < 0 {
		return ""
	}
	host, err := s.engine.Cluster.LastHolder(ctx, disks[i])
	if err != nil {
		tolerate.Log(ctx, "read the last holder of a lock", err) // every host is then suspected
		return lookup.UnknownHost
	}
	if host == s.engine.Host {
		return ""
	}
	return host
}

// fetchUnlocked is fetchNewest for a guest that has not locked its disks. If another host still holds one of them, the lock will
// refuse the guest, with the better reason.
func (s *States) fetchUnlocked(ctx context.Context, subject stateSubject, disk model.Volume) error {
	_, err := s.fetchNewest(ctx, subject)
	if err == nil {
		return nil
	}
	held := s.engine.Commands.FreeFor(ctx, subject.dom.UUID, disk, model.RoleWritable)
	if api.KindOf(held) == api.KindHeld {
		return nil
	}
	return err
}

// fetchNewest installs the newest state of a guest, unless that runs on another host. It notes the hosts that it has to wait for.
func (s *States) fetchNewest(ctx context.Context, subject stateSubject) (survey stateSurvey, _ error) {
	uuid := subject.dom.UUID
	err := s.registry.InTurn(ctx, uuid, func() error {
		if !subject.starting && s.inTransition(uuid) { // a start has overtaken the caller
			return nil
		}
		survey = s.survey(ctx, subject)
		awaited := survey.awaited(subject)
		mustWait := awaited != "" && !subject.chosen
		if survey.runsOn == "" && !mustWait {
			return s.install(subject, survey)
		}

		// Whoever locks the disks next erases the evidence of the lease.
		err := s.update(uuid, func(n *stateNote) {
			n.suspect(survey.runsOn)
			if subject.holder != "" {
				n.suspect(awaited)
			}
		})
		s.logFailure(uuid, err)
		if survey.runsOn != "" {
			return nil
		}
		return s.refusal(subject, awaited, survey.silent[awaited])
	})
	return survey, err
}

// refusal says that the newest state may be on a host that is down or, with a reason, has not answered.
func (s *States) refusal(subject stateSubject, host string, reason error) error {
	why := "is down"
	if reason != nil {
		why = "has not sent it (" + api.OneLine(executor.PeerMessage(reason)) + ")"
	}
	missing := "it was not handed over at a stop without saved memory"
	if s.HasHandover(subject.dom.UUID) {
		missing = "its disks have been locked since the state was last handed over"
	}
	return undetermined("its newest NVRAM and TPM state may be on %s, which %s, and %s; try again when that host is back or, %s",
		host, why, missing, s.overrideAdvice(subject.dom.Name))
}

func (s *States) overrideAdvice(guest string) api.Text {
	define := ""
	if _, err := os.Stat(s.registry.DefinitionPath(guest)); err != nil {
		define = "define the guest and "
	}
	host := s.engine.Host
	return api.Textf("to continue from the state on %s, %srun %s",
		host, define, api.Advise("virtlvm guest resolve %s --keep %s", guest, host))
}

// install writes the newest copy of each piece of state, and notes that nothing newer exists.
func (s *States) install(subject stateSubject, survey stateSurvey) error {
	uuid := subject.dom.UUID
	for _, location := range subject.locations {
		if err := s.checkInstallable(subject, survey, location.Name); err != nil {
			return err
		}
	}

	// State that no other host has continued from may be the only one of its kind.
	wasContinued := len(s.note(uuid).PossibleLaterRuns) > 0
	received := map[string]statePiece{}
	for _, location := range subject.locations {
		best, found := survey.newest(location.Name)
		piece := best.Pieces[location.Name]
		if best.isHanded { // the leases have cleared its host, and the next lock erases that evidence
			piece.Time = survey.lastSuspicion(best.host, piece.Time)
		}
		if found && best.host != s.engine.Host {
			received[location.Name] = piece
		}
		if !found || piece.Digest == survey.digests[location.Name] {
			continue
		}
		if err := s.replace(subject.dom, location, piece.Item, wasContinued); err != nil {
			return fmt.Errorf("cannot install its newest %s state from %s: %w", location.Name, best.host, err)
		}
		text := fmt.Sprintf("guest %s has got its newest %s state from %s", subject.dom.Name, location.Name, best.host)
		s.engine.Health.Event(api.EventGuest, subject.dom.Name, text)
	}

	err := s.update(uuid, func(n *stateNote) {
		for name, piece := range received {
			n.receive(name, piece.Digest, piece.Time)
		}
		n.SeenStartTags = subject.missed
		if subject.starting {
			n.PossibleLaterRuns = nil
		}
	})
	s.logFailure(uuid, err) // the hosts that were asked keep their copies
	return nil
}

// checkInstallable refuses a piece of state that differs from this host's, and is not certainly the right one to replace it.
func (s *States) checkInstallable(subject stateSubject, survey stateSurvey, name string) error {
	best, found := survey.newest(name)
	piece := best.Pieces[name]
	differs := slices.ContainsFunc(survey.copies, func(hostCopy stateCopy) bool {
		other, hasPiece := hostCopy.Pieces[name]
		return hasPiece && other.Digest != piece.Digest
	})
	if differs && best.RunUnreadable != "" {
		return undetermined("its %s state differs between hosts, and %s cannot tell when it last ran there (%s); %s",
			name, best.host, best.RunUnreadable, s.overrideAdvice(subject.dom.Name))
	}
	if !found || piece.Digest == survey.digests[name] {
		return nil
	}

	loader := loaderOf(subject.dom)
	knowsBothLoaders := loader != "" && best.Loader != ""
	otherFirmware := name == gueststate.NVRAM && knowsBothLoaders && loader != best.Loader
	switch {
	case piece.Digest != piece.Item.Digest:
		return undetermined("its newest %s state is on %s, where it cannot be read; start it there or, %s",
			name, best.host, s.overrideAdvice(subject.dom.Name))
	case otherFirmware:
		return inUse("its newest UEFI variables are on %s, where it has another firmware (%s); start it there or, %s",
			best.host, best.Loader, s.overrideAdvice(subject.dom.Name))
	}
	return nil
}

// replace writes an item to a location, and sets the previous state aside. Of superseded state, it keeps only the latest.
func (s *States) replace(dom *domain.Domain, location gueststate.Location, item gueststate.Item, superseded bool) error {
	defined, err := s.defined()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(location.Path, dom.UUID, defined, s.resolver); other != "" {
		return inUse("guest %s also uses %s; give one of the guests another path", other, location.Path)
	}

	path := s.resolver.Root + location.Path
	label := LabelDiverged
	if superseded {
		label = labelOlder
		for _, older := range gueststate.Replaced(path, label) {
			if err := gueststate.Remove(older); err != nil {
				return err
			}
		}
	}
	if !item.Exists() {
		return gueststate.SetAside(path, label)
	}
	return gueststate.Restore(path, item, label)
}
