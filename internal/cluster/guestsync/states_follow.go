package guestsync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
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

// stateSurvey has the answers of the hosts about the state of one guest.
type stateSurvey struct {
	digests map[string]string // of this host's files
	offers  []stateOffer      // this host's comes first
	silent  map[string]error  // the hosts that were asked in vain
	runsOn  string            // a host that has a QEMU of the guest
}

// lastHolder returns the value for stateSubject.holder.
func (s *States) lastHolder(ctx context.Context, disks []model.Volume) string {
	i := slices.IndexFunc(disks, s.registry.remembersHolder)
	if i < 0 {
		return ""
	}
	host, err := s.registry.LastHolder(ctx, disks[i])
	if err != nil {
		tolerate.Log(ctx, "read the last holder of a lock", err) // every host is then suspected
		return lookup.UnknownHost
	}
	return host
}

// followUnlocked is follow for a guest that has not locked its disks. If another host still holds one of them, the lock will
// refuse the guest, with the better reason.
func (s *States) followUnlocked(ctx context.Context, subject stateSubject, disk model.Volume) error {
	_, err := s.follow(ctx, subject)
	if err == nil {
		return nil
	}
	held := s.registry.engine.Commands.FreeFor(ctx, subject.dom.UUID, disk, model.RoleWritable)
	if api.KindOf(held) == api.KindHeld {
		return nil
	}
	return err
}

// follow installs the newest state of a guest, unless that runs on another host. It notes the hosts that it has to wait for.
func (s *States) follow(ctx context.Context, subject stateSubject) (survey stateSurvey, _ error) {
	uuid := subject.dom.UUID
	err := s.registry.inTurn(ctx, uuid, func() error {
		if !subject.starting && s.registry.inTransition(uuid) { // a start has overtaken the caller
			return nil
		}
		survey = s.survey(ctx, subject)
		awaited := survey.awaited(subject)
		if survey.runsOn == "" && (awaited == "" || subject.chosen) {
			return s.install(subject, survey)
		}

		// Whoever locks the disks next erases the evidence of the lease.
		err := s.update(uuid, func(n *stateNote) {
			n.suspect(survey.runsOn)
			if subject.holder != "" {
				n.suspect(awaited)
			}
		})
		s.registry.logFailure(uuid, err)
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

func (s *States) overrideAdvice(guest string) string {
	define := ""
	if _, err := os.Stat(s.registry.files.path(guest)); err != nil {
		define = "define the guest and "
	}
	host := s.registry.engine.Host
	return fmt.Sprintf("to continue from the state on %s, %srun %s",
		host, define, api.Advise("virtlvm guest resolve %s --keep %s", guest, host))
}

// survey asks the hosts. It takes them from the latest table, which costs no program, unless one that matters is missing there.
func (s *States) survey(ctx context.Context, subject stateSubject) stateSurvey {
	engine := s.registry.engine
	table, known := engine.Locks.LastHosts(subject.vg)
	if known {
		survey := s.surveyOf(ctx, subject, renewingOthers(table))
		awaited := survey.awaited(subject)
		restsOnUnaskedHost := slices.ContainsFunc(survey.offers, func(o stateOffer) bool { return o.isHanded && survey.silent[o.host] == nil })
		if (awaited == "" && !restsOnUnaskedHost) || survey.silent[awaited] != nil {
			return survey
		}
	}
	return s.surveyOf(ctx, subject, s.registry.hosts.others(ctx, subject.vg, 0))
}

// surveyOf collects the offers of this host and of some others.
func (s *States) surveyOf(ctx context.Context, subject stateSubject, names []string) stateSurvey {
	dom := subject.dom
	query := offerQuery{UUID: dom.UUID, Name: dom.Name, Digests: map[string]string{}, Starting: subject.starting}
	for _, location := range subject.locations {
		var piece statePiece
		if path := s.registry.Resolver.Root + location.Path; hasContent(path) {
			piece.read(path, "")
		}
		query.Digests[location.Name] = piece.Digest
	}
	survey := stateSurvey{digests: query.Digests, offers: []stateOffer{s.ownOffer(subject, query)}}

	offers, missing := hosts.Each(ctx, hosts.Group{Names: names}, func(ctx context.Context, host string) (stateOffer, error) {
		return s.ask(ctx, host, query)
	})
	survey.silent = missing.ByHost()
	for _, offer := range offers {
		survey.offers = append(survey.offers, offer.Value)
		if offer.Value.Running {
			survey.runsOn = offer.Host
		}
	}
	if subject.starting { // the locks have changed the leases
		return survey
	}
	if handed, found := s.handedOffer(ctx, subject); found && !survey.hasAnswered(handed.host) {
		survey.offers = append(survey.offers, handed)
	}
	return survey
}

// ownOffer is this host's offer. State that is missing here after the latest run stays missing, because deleting it is how
// libvirt's users reset it. That does not apply to a guest that returns: libvirt has deleted its TPM state when it left.
func (s *States) ownOffer(subject stateSubject, query offerQuery) stateOffer {
	offer := s.offer(query, subject.locations)
	lastRun := running.RunsIn(s.registry.State).Last(query.UUID)
	if subject.arriving || lastRun.IsZero() || s.note(query.UUID).Arrival != nil {
		return offer
	}
	for _, location := range subject.locations {
		if _, offered := offer.Pieces[location.Name]; !offered {
			offer.Pieces[location.Name] = statePiece{Time: lastRun}
		}
	}
	return offer
}

// newest returns the offer with the newest copy of a piece of state. Of copies from the same run, an edited one is the newer.
func (v stateSurvey) newest(name string) (best stateOffer, found bool) {
	for _, offer := range v.offers {
		piece, offered := offer.Pieces[name]
		if !offered {
			continue
		}
		other := best.Pieces[name]
		if !found || cmp.Or(piece.Time.Compare(other.Time), piece.Modified.Compare(other.Modified)) > 0 {
			best = offer
			found = true
		}
	}
	return best, found
}

// lastSuspicion returns the latest time at which a host was noted as one that may run the guest, or else since.
func (v stateSurvey) lastSuspicion(host string, since time.Time) time.Time {
	for _, offer := range v.offers {
		if noted := offer.Later[host]; noted.After(since) {
			since = noted
		}
	}
	return since
}

func (v stateSurvey) hasAnswered(host string) bool {
	return slices.ContainsFunc(v.offers, func(offer stateOffer) bool { return offer.host == host })
}

// awaited returns a host without an answer that may have run the guest after those that have answered, or "".
func (v stateSurvey) awaited(subject stateSubject) string {
	holders := []string{subject.holder}
	if subject.holder == lookup.UnknownHost {
		holders = slices.Sorted(maps.Keys(v.silent))
	}
	holders = append(holders, v.unheededStarters(subject)...)

	for _, location := range subject.locations {
		best, _ := v.newest(location.Name)
		newest := best.Pieces[location.Name]
		vouched := slices.ContainsFunc(v.offers, func(offer stateOffer) bool {
			return offer.Vouched && offer.Pieces[location.Name].Digest == newest.Digest
		})

		var suspects []string
		if !vouched {
			suspects = slices.Clone(holders)
		}
		for _, offer := range v.offers {
			for _, host := range slices.Sorted(maps.Keys(offer.Later)) {
				if offer.Later[host].After(newest.Time) {
					suspects = append(suspects, host)
				}
			}
		}
		if i := slices.IndexFunc(suspects, func(host string) bool { return host != "" && !v.hasAnswered(host) }); i >= 0 {
			return suspects[i]
		}
	}
	return ""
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
	wasContinued := len(s.note(uuid).Later) > 0
	received := map[string]statePiece{}
	for _, location := range subject.locations {
		best, found := survey.newest(location.Name)
		piece := best.Pieces[location.Name]
		if best.isHanded { // the leases have cleared its host, and the next lock erases that evidence
			piece.Time = survey.lastSuspicion(best.host, piece.Time)
		}
		if found && best.host != s.registry.engine.Host {
			received[location.Name] = piece
		}
		if !found || piece.Digest == survey.digests[location.Name] {
			continue
		}
		if err := s.replace(subject.dom, location, piece.Item, wasContinued); err != nil {
			return fmt.Errorf("cannot install its newest %s state from %s: %w", location.Name, best.host, err)
		}
		text := fmt.Sprintf("guest %s has got its newest %s state from %s", subject.dom.Name, location.Name, best.host)
		s.registry.engine.Health.Event(api.EventGuest, subject.dom.Name, text)
	}

	err := s.update(uuid, func(n *stateNote) {
		for name, piece := range received {
			n.receive(name, piece.Digest, piece.Time)
		}
		n.Heeded = subject.missed
		if subject.starting {
			n.Later = nil
		}
	})
	s.registry.logFailure(uuid, err) // the hosts that were asked keep their copies
	return nil
}

// checkInstallable refuses a piece of state that differs from this host's, and is not certainly the right one to replace it.
func (s *States) checkInstallable(subject stateSubject, survey stateSurvey, name string) error {
	best, found := survey.newest(name)
	piece := best.Pieces[name]
	differs := slices.ContainsFunc(survey.offers, func(offer stateOffer) bool {
		other, offered := offer.Pieces[name]
		return offered && other.Digest != piece.Digest
	})
	if differs && best.RunUnreadable != "" {
		return undetermined("its %s state differs between hosts, and %s cannot tell when it last ran there (%s); %s",
			name, best.host, best.RunUnreadable, s.overrideAdvice(subject.dom.Name))
	}
	if !found || piece.Digest == survey.digests[name] {
		return nil
	}

	loader := loaderOf(subject.dom)
	otherFirmware := name == gueststate.NVRAM && loader != "" && best.Loader != "" && loader != best.Loader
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
	r := s.registry
	defined, err := r.Defined()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(location.Path, dom.UUID, defined, r.Resolver); other != "" {
		return inUse("guest %s also uses %s; give one of the guests another path", other, location.Path)
	}

	path := r.Resolver.Root + location.Path
	label := labelDiverged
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
