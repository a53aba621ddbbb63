package statesync

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// stateSurvey has the answers of the hosts about the state of one guest.
type stateSurvey struct {
	digests map[string]string // of this host's files
	copies  []stateCopy       // this host's comes first
	silent  map[string]error  // the hosts that were asked in vain
	runsOn  string            // a host that has a QEMU of the guest
}

// survey asks the hosts. It takes them from the latest table, which costs no program, unless one that matters is missing there.
func (s *States) survey(ctx context.Context, subject stateSubject) stateSurvey {
	table, known := s.engine.Locks.LastHosts(subject.vg)
	if known {
		survey := s.surveyOf(ctx, subject, RenewingOthers(table))
		awaited := survey.awaited(subject)
		restsOnUnaskedHost := slices.ContainsFunc(survey.copies, func(c stateCopy) bool {
			return c.isHanded && survey.silent[c.host] == nil
		})
		isComplete := awaited == "" && !restsOnUnaskedHost
		wasAskedInVain := survey.silent[awaited] != nil
		if isComplete || wasAskedInVain {
			return survey
		}
	}
	return s.surveyOf(ctx, subject, s.registry.OtherHosts(ctx, subject.vg, 0))
}

// surveyOf collects the copies of this host and of some others.
func (s *States) surveyOf(ctx context.Context, subject stateSubject, names []string) stateSurvey {
	dom := subject.dom
	query := copyQuery{UUID: dom.UUID, Name: dom.Name, Digests: map[string]string{}, Starting: subject.starting}
	for _, location := range subject.locations {
		var piece statePiece
		path := s.resolver.Root + location.Path
		if hasContent(path) {
			piece.read(path, "")
		}
		query.Digests[location.Name] = piece.Digest
	}
	survey := stateSurvey{digests: query.Digests, copies: []stateCopy{s.ownCopy(subject, query)}}

	answers, missing := hosts.Each(ctx, hosts.Group{Names: names}, func(ctx context.Context, host string) (stateCopy, error) {
		return s.ask(ctx, host, query)
	})
	survey.silent = missing.ByHost()
	for _, answer := range answers {
		survey.copies = append(survey.copies, answer.Value)
		if answer.Value.Running {
			survey.runsOn = answer.Host
		}
	}
	if subject.starting { // the locks have changed the leases
		return survey
	}
	handed, found := s.handedCopy(ctx, subject)
	if found && !survey.hasAnswered(handed.host) {
		survey.copies = append(survey.copies, handed)
	}
	return survey
}

// ownCopy is this host's copy. State that is missing here after the latest run stays missing, because deleting it is how
// libvirt's users reset it. That does not apply to a guest that returns: libvirt has deleted its TPM state when it left.
func (s *States) ownCopy(subject stateSubject, query copyQuery) stateCopy {
	hostCopy := s.describe(query, subject.locations)
	lastRun := running.RunsIn(s.stateDir).Last(query.UUID)
	if subject.arriving || lastRun.IsZero() || s.note(query.UUID).Arrival != nil {
		return hostCopy
	}
	for _, location := range subject.locations {
		if _, hasPiece := hostCopy.Pieces[location.Name]; !hasPiece {
			hostCopy.Pieces[location.Name] = statePiece{Time: lastRun}
		}
	}
	return hostCopy
}

// newest returns the copy in which a piece of state is the newest. Of pieces from the same run, an edited one is the newer.
func (v stateSurvey) newest(name string) (best stateCopy, found bool) {
	for _, hostCopy := range v.copies {
		piece, hasPiece := hostCopy.Pieces[name]
		if !hasPiece {
			continue
		}
		other := best.Pieces[name]
		isNewer := cmp.Or(piece.Time.Compare(other.Time), piece.Modified.Compare(other.Modified)) > 0
		if !found || isNewer {
			best = hostCopy
			found = true
		}
	}
	return best, found
}

// lastSuspicion returns the latest time at which a host was noted as one that may run the guest, or else since.
func (v stateSurvey) lastSuspicion(host string, since time.Time) time.Time {
	for _, hostCopy := range v.copies {
		noted := hostCopy.PossibleLaterRuns[host]
		if noted.After(since) {
			since = noted
		}
	}
	return since
}

func (v stateSurvey) hasAnswered(host string) bool {
	return slices.ContainsFunc(v.copies, func(hostCopy stateCopy) bool { return hostCopy.host == host })
}

// awaited returns a host without an answer that may have run the guest after those that have answered, or "".
func (v stateSurvey) awaited(subject stateSubject) string {
	holders := []string{subject.holder}
	if subject.holder == lookup.UnknownHost {
		holders = slices.Sorted(maps.Keys(v.silent))
	}
	holders = append(holders, v.unseenStarters(subject)...)

	for _, location := range subject.locations {
		best, _ := v.newest(location.Name)
		newest := best.Pieces[location.Name]
		isDeclaredNewest := slices.ContainsFunc(v.copies, func(hostCopy stateCopy) bool {
			return hostCopy.DeclaredNewest && hostCopy.Pieces[location.Name].Digest == newest.Digest
		})

		var suspects []string
		if !isDeclaredNewest {
			suspects = slices.Clone(holders)
		}
		for _, hostCopy := range v.copies {
			for _, host := range slices.Sorted(maps.Keys(hostCopy.PossibleLaterRuns)) {
				if hostCopy.PossibleLaterRuns[host].After(newest.Time) {
					suspects = append(suspects, host)
				}
			}
		}
		i := slices.IndexFunc(suspects, func(host string) bool { return host != "" && !v.hasAnswered(host) })
		if i >= 0 {
			return suspects[i]
		}
	}
	return ""
}
